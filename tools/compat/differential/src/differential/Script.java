package differential;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.dataformat.yaml.YAMLMapper;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.common.message.ApiMessageType;

/** Parses the scripts, whose README describes the language, and expands their macros. */
final class Script {
    private static final YAMLMapper YAML = new YAMLMapper();
    private static final Pattern CALL = Pattern.compile("\\b([a-z_]+)\\(");
    private static final Set<String> OPTIONS = Set.of(
        "each", "on", "frame", "later", "silent", "once", "until", "keep", "quiet", "only", "ignore", "ordered", "kafka", "millrace");

    /** `verb` is the name of an API, or a word such as `topic`. */
    record Step(String verb, String argument, Map<String, String> options) {
        boolean has(String option) {
            return options.containsKey(option);
        }
    }

    /** One run of a case's steps. `variables` has a value for each `for`, and `v` for the version of `api`. */
    record Case(String title, boolean isAlone, ApiMessageType api, Map<String, Object> variables, List<Step> steps) { }

    private record Macro(List<String> parameters, String text) { }

    private final Map<String, Macro> macros = new HashMap<>();
    private final List<Case> cases = new ArrayList<>();

    private Script() { }

    /** Reads the files in the order of their names. A macro is known to all later lines and files. */
    static List<Case> readAll(Path folder) throws IOException {
        Script script = new Script();
        try (Stream<Path> files = Files.list(folder)) {
            for (Path file : files.filter(path -> path.toString().endsWith(".txt")).sorted().toList()) {
                script.read(file);
            }
        }
        return script.cases;
    }

    private void read(Path file) throws IOException {
        String text = Files.readString(file).replaceAll("(?m)^ *#.*\n", "").replaceAll("\n {4,}", " ");
        for (String block : text.strip().split("\n+(?=\\S)")) {
            String[] words = block.split(" ", 2);
            switch (words[0]) {
                case "define" -> define(words[1]);
                case "case" -> addCases(file.getFileName() + ": ", words[1].lines().map(String::strip).toList());
                default -> throw new IllegalArgumentException(file + ": expected `define` or `case`: " + block);
            }
        }
    }

    private void define(String text) {
        int open = text.indexOf('(');
        int close = text.indexOf(')');
        Macro macro = new Macro(split(text.substring(open + 1, close)), expand(text.substring(close + 1).strip()));
        if (macros.put(text.substring(0, open), macro) != null) {
            throw new IllegalArgumentException("defined twice: " + text);
        }
    }

    private void addCases(String file, List<String> lines) {
        boolean isAlone = false;
        ApiMessageType api = null;
        List<Map<String, Object>> runs = List.of(Map.of());
        List<Step> steps = new ArrayList<>();
        for (String line : expand(String.join("\n", lines.subList(1, lines.size()))).split("\n")) {
            Step step = parseStep(line.strip());
            switch (step.verb()) {
                case "alone" -> isAlone = true;
                case "for" -> runs = combine(runs, step.argument());
                case "versions" -> {
                    String[] words = step.argument().split(" ");
                    api = api(words[0]);
                    runs = combine(runs, "v in " + versions(api, words[1]));
                }
                default -> steps.add(step);
            }
        }
        for (Map<String, Object> variables : runs) {
            cases.add(new Case(file + lines.get(0), isAlone, api, variables, steps));
        }
    }

    private static Step parseStep(String line) {
        String[] parts = line.split(" \\| ");
        Map<String, String> options = new HashMap<>();
        for (String part : List.of(parts).subList(1, parts.length)) {
            String[] words = (part + " ").split(" ", 2);
            if (!OPTIONS.contains(words[0])) {
                throw new IllegalArgumentException("unknown option " + words[0] + " in " + line);
            }
            String separator = words[0].equals("each") || words[0].equals("keep") ? "; " : "|";
            options.merge(words[0], words[1].strip(), (first, second) -> first + separator + second);
        }
        String[] words = (parts[0] + " ").split(" ", 2);
        return new Step(words[0], words[1].strip(), options);
    }

    private String expand(String text) {
        Matcher call = CALL.matcher(text);
        while (call.find()) {
            Macro macro = macros.get(call.group(1));
            if (macro == null) {
                continue;
            }
            int close = indexOutsideBrackets(text, call.end(), ')');
            List<String> arguments = split(text.substring(call.end(), close));
            if (arguments.size() != macro.parameters().size()) {
                throw new IllegalArgumentException("wrong number of arguments: " + text.substring(call.start(), close + 1));
            }
            String body = Pattern.compile("%(\\w+)").matcher(macro.text())
                .replaceAll(name -> Matcher.quoteReplacement(arguments.get(macro.parameters().indexOf(name.group(1)))));
            return text.substring(0, call.start()) + expand(body + text.substring(close + 1));
        }
        return text;
    }

    private static List<String> split(String arguments) {
        List<String> parts = new ArrayList<>();
        for (int from = 0; from < arguments.length();) {
            int comma = indexOutsideBrackets(arguments, from, ',');
            parts.add(arguments.substring(from, comma).strip());
            from = comma + 1;
        }
        return parts;
    }

    /** Also skips quoted text. Returns the length of the text if the character is not found. */
    private static int indexOutsideBrackets(String text, int from, char wanted) {
        int depth = 0;
        boolean isQuoted = false;
        for (int at = from; at < text.length(); at++) {
            char next = text.charAt(at);
            if (next == '"') {
                isQuoted = !isQuoted;
            } else if (isQuoted) {
                continue;
            } else if (next == wanted && depth == 0) {
                return at;
            } else if ("([{".indexOf(next) >= 0) {
                depth++;
            } else if (")]}".indexOf(next) >= 0) {
                depth--;
            }
        }
        return text.length();
    }

    /** Extends each set of variables in every way that a loop such as `n in [1, 2]` allows. */
    static List<Map<String, Object>> combine(List<Map<String, Object>> sets, String loop) {
        String[] words = loop.split(" in ", 2);
        List<Map<String, Object>> combined = new ArrayList<>();
        for (Map<String, Object> set : sets) {
            for (Object value : (List<?>) value(words[1])) {
                Map<String, Object> extended = new LinkedHashMap<>(set);
                extended.put(words[0], value);
                combined.add(extended);
            }
        }
        return combined;
    }

    static Object value(String yaml) {
        try {
            return YAML.readValue(yaml.isEmpty() ? "{}" : yaml, Object.class);
        } catch (JsonProcessingException malformed) {
            throw new IllegalArgumentException("cannot parse " + yaml, malformed);
        }
    }

    static ApiMessageType api(String name) {
        return Stream.of(ApiMessageType.values()).filter(api -> api.name.equals(name)).findAny()
            .orElseThrow(() -> new IllegalArgumentException("unknown API or step " + name));
    }

    /** Reads `*`, `4+`, `0-3` or `3,9,13`. */
    static List<Integer> versions(ApiMessageType api, String text) {
        int highest = api.highestSupportedVersion(false);
        String[] range = text.replace("*", api.lowestSupportedVersion() + "+").replace("+", "-" + highest).split("-");
        if (range.length == 2) {
            return IntStream.rangeClosed(Integer.parseInt(range[0]), Integer.parseInt(range[1])).boxed().toList();
        }
        return Stream.of(text.split(",")).map(Integer::valueOf).toList();
    }
}
