// Calls the JSON API. URLs are relative, so the console also works below a proxy's path prefix.

export class ApiError extends Error {
  /**
   * @param {string} message
   * @param {number} status 0 if the node did not respond.
   * @param {?string} code Kafka's name of the error.
   */
  constructor(message, status, code) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

/** Dispatched on `window` when the session has ended. */
export const LOGGED_OUT = 'millrace-logged-out';

/**
 * A template tag that encodes each value as one path segment.
 * @param {TemplateStringsArray} parts
 * @param {...(string | number)} names
 */
export function path(parts, ...names) {
  return String.raw(parts, ...names.map(encodeURIComponent));
}

/**
 * @template [Result=unknown]
 * @param {string} method
 * @param {string} route The path below /api/.
 * @param {unknown} [body]
 * @param {AbortSignal} [signal]
 * @returns {Promise<Result>}
 */
export async function call(method, route, body, signal) {
  const headers = { 'Content-Type': 'application/json' };
  let response, result;
  try {
    response = await fetch(`api/${route}`, { method, headers, body: JSON.stringify(body), signal });
    result = await response.json();
  } catch (error) {
    if (signal?.aborted) throw error;
    throw new ApiError('The node does not respond.', response?.status ?? 0, null);
  }
  if (response.ok) return result;
  if (response.status === 401 && route !== 'session') window.dispatchEvent(new Event(LOGGED_OUT));
  throw new ApiError(String(result.error), response.status, result.code ?? null);
}

/**
 * @template Result
 * @param {string} route
 * @param {AbortSignal} [signal]
 * @returns {Promise<Result>}
 */
export function get(route, signal) {
  return call('GET', route, undefined, signal);
}

/**
 * The message of an error as a sentence.
 * @param {unknown} error
 */
export function messageOf(error) {
  const message = error instanceof Error ? error.message : String(error);
  return message.replace(/^[a-z]+ /, (word) => word.charAt(0).toUpperCase() + word.slice(1));
}
