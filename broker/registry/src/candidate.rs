//! The schema in a request: its canonical form, its equivalent in a subject, and its compatibility.

use std::sync::Arc;

use registry_log::{
    Context, Definition, JsonText, Level, Mode, Reference, Registration, Store, Version,
};
use schema_worker::{Source, WorkerError};
use schemas::limits::DEPENDENCIES_MAX;
use schemas::{Budget, IndexMatch, SchemaError, SchemaType};
use security::Operation;
use serde_json::{Map, Value};

use crate::call::Call;
use crate::error::ApiError;
use crate::sources::{check_size, source, stored, unresolved};
use crate::submission::{NamedVersion, Submission};

/// A check stops after the version that brings it to this many reasons.
const REASONS_MAX: usize = 50;
/// Marks a version whose Protobuf text is ambiguous because it was submitted so. Without the mark,
/// the text may come from a registry that printed every map before the nested messages.
const KEEPS_ORDER: &str = "keepsMessageOrder";

/// A submission, resolved against one store.
pub(crate) struct Candidate<'a> {
    call: &'a Call<'a>,
    store: &'a Store,
    pub registration: Registration,
    normalize: bool,
    fingerprint: u64,
    /// The type, the references and the text as the request has them.
    submitted: Definition,
}

/// The outcome of a search among the versions of a subject.
pub(crate) type Found<'a> = Result<Option<&'a Arc<Version>>, ApiError>;

impl<'a> Candidate<'a> {
    pub(crate) fn new(
        call: &'a Call<'a>,
        store: &'a Store,
        subject: &str,
        body: &Submission,
    ) -> Result<Candidate<'a>, ApiError> {
        let (context, mut other) = (Context::of(subject), body.foreign_fields()?);
        let references = body.references.as_deref().unwrap_or_default();
        let is_configured = store.setting(Some(subject), "normalize").is_some_and(|it| it == true);
        let normalize = call.query.flag("normalize") || is_configured;
        let text = |object: &Map<String, Value>| JsonText::of(&object.clone().into());
        let submitted = Definition {
            schema_type: body
                .schema_type
                .clone()
                .filter(|it| !it.is_empty() && it != SchemaType::Avro.name()),
            references: resolve(call, store, context, references)?,
            metadata: body.metadata.as_ref().map(text),
            rule_set: body.rule_set.as_ref().map(text),
            schema: body.schema.clone().unwrap_or_default(),
        };
        let compiled =
            call.worker.compile(&submitted_source(call, store, context, &submitted)?, normalize)?;
        let mut definition = submitted.clone();
        // Text that another registry has stored keeps its form, and so its id.
        if normalize || store.with_definition(&definition).next().is_none() {
            // Formatting adds white space, and the stored text must remain readable.
            check_size(&compiled.text)?;
            definition.schema = compiled.text;
        }
        if normalize {
            definition.references.sort();
        }
        let (id, version) = (body.id.filter(|it| *it >= 0), body.version.filter(|it| *it > 0));
        // An import is the print of another registry.
        if id.is_none() && compiled.has_ambiguous_indexes {
            other.insert(KEEPS_ORDER.to_owned(), true.into());
        }
        let registration =
            Registration { subject: subject.to_owned(), definition, id, version, other };
        let fingerprint = compiled.fingerprint;
        Ok(Candidate { call, store, registration, normalize, fingerprint, submitted })
    }

    /// Applies the stricter checks for a new schema.
    pub(crate) fn validate(&self) -> Result<(), ApiError> {
        Ok(self.call.worker.validate(&self.source()?)?)
    }

    /// The version of the subject that `accepts` and that has an equivalent schema. If there are
    /// several, each is still found by its own text; otherwise the newest wins.
    pub(crate) fn find(&self, accepts: impl Fn(&Version) -> bool) -> Found<'a> {
        let own = &self.registration.definition;
        let mut versions = self.store.versions(&self.registration.subject);
        if let Some(same) = versions.rfind(|it| accepts(it) && it.definition == *own) {
            return Ok(Some(same));
        }
        let (source, exact) = (self.source()?, [IndexMatch::Exact]);
        let has_text = |it: &Version| accepts(it) && it.definition.schema == own.schema;
        match self.newest(has_text, &source, self.fingerprint, &exact)? {
            None => self.newest(&accepts, &source, self.fingerprint, &exact),
            found => Ok(found),
        }
    }

    /// Like [`Candidate::find`], for a request that cannot add a version. A close one then serves
    /// too: one whose message indexes suit only some readers, or whose numbers an earlier release
    /// has rounded.
    pub(crate) fn find_closest(&self, accepts: impl Fn(&Version) -> bool) -> Found<'a> {
        let (source, close) = (self.source()?, [IndexMatch::Exact, IndexMatch::LookupOnly]);
        if let Some(found) = self.find(&accepts)? {
            return Ok(Some(found));
        }
        if let Some(found) = self.newest(&accepts, &source, self.fingerprint, &close)? {
            return Ok(Some(found));
        }
        let worker = &self.call.worker;
        let Some(text) = worker.rounded(&source, self.normalize)? else { return Ok(None) };
        let rounded = Source { text: &text, is_renumbered: false, ..source };
        let Some(fingerprints) = unless_permanent(worker.fingerprints(&rounded))? else {
            return Ok(None);
        };
        self.newest(&accepts, &rounded, fingerprints[usize::from(self.normalize)], &close)
    }

    /// The newest version that `accepts`, and for which [`Candidate::compare`] is among `matches`.
    fn newest(
        &self,
        accepts: impl Fn(&Version) -> bool,
        model: &Source<'_>,
        fingerprint: u64,
        matches: &[IndexMatch],
    ) -> Found<'a> {
        for version in self.store.versions(&self.registration.subject).rev() {
            if accepts(version) && matches.contains(&self.compare(version, model, fingerprint)?) {
                return Ok(Some(version));
            }
        }
        Ok(None)
    }

    fn source(&self) -> Result<Source<'_>, SchemaError> {
        submitted_source(self.call, self.store, self.context(), &self.submitted)
    }

    fn context(&self) -> Context<'_> {
        Context::of(&self.registration.subject)
    }

    /// `Different` unless the version has the identity of `model`. Metadata, rules and references
    /// count only if the request has them. A class that is generated from Avro has the types of its
    /// references in place.
    fn compare(
        &self,
        version: &Version,
        model: &Source<'_>,
        fingerprint: u64,
    ) -> Result<IndexMatch, ApiError> {
        let (own, other) = (&self.registration.definition, &version.definition);
        let is_same = |a: &Reference, b: &Reference| {
            (&a.name, a.version) == (&b.name, b.version)
                && a.target(self.context()) == b.target(self.context())
        };
        let has_same_references = || {
            own.references.len() == other.references.len()
                && own.references.iter().all(|a| other.references.iter().any(|b| is_same(a, b)))
        };
        let is_likely = own.schema_type == other.schema_type
            && self.fingerprints_of(version)?[usize::from(self.normalize)] == fingerprint
            && own.is_contract_of(other)
            && (own.references.is_empty() || has_same_references());
        let Some(Ok(earlier)) = is_likely.then(|| stored(self.store, version)) else {
            return Ok(IndexMatch::Different);
        };
        let (source, keeps_order) = (self.source()?, version.other.contains_key(KEEPS_ORDER));
        Ok(self.call.worker.index_match([&source, model, &earlier], self.normalize, keeps_order)?)
    }

    /// Zeros for a schema that cannot be parsed. A passing failure must not be remembered, or an
    /// equivalent schema would become a new version.
    fn fingerprints_of(&self, version: &Version) -> Result<[u64; 2], ApiError> {
        if let Some(known) = version.fingerprints.get() {
            return Ok(*known);
        }
        let computed = match stored(self.store, version) {
            Ok(source) => unless_permanent(self.call.worker.fingerprints(&source))?,
            Err(_) => None,
        };
        Ok(*version.fingerprints.get_or_init(|| computed.unwrap_or_default()))
    }

    /// Completes the definition as Confluent's registry does. A new version inherits the metadata
    /// and rules that it does not state, and an import shares the text that its id already has.
    pub(crate) fn complete(&mut self, mode: Mode) -> Result<(), ApiError> {
        let Registration { subject, id, .. } = &self.registration;
        let holder = id.and_then(|id| self.store.with_id(Context::of(subject), id).next());
        let shared = match holder {
            Some(holder) => {
                let found = self.compare(holder, &self.source()?, self.fingerprint)?;
                (found != IndexMatch::Different).then(|| holder.definition.clone())
            }
            None => None,
        };
        if let Some(shared) = shared {
            self.registration.definition = shared;
        } else if let Some(previous) = self.store.live_versions(subject).next_back()
            && mode != Mode::Import
        {
            let (own, previous) = (&mut self.registration.definition, &previous.definition);
            own.metadata = own.metadata.take().or_else(|| previous.metadata.clone());
            own.rule_set = own.rule_set.take().or_else(|| previous.rule_set.clone());
        }
        Ok(())
    }

    /// The reasons why the subject's level rejects the schema after `versions`, which are newest
    /// first.
    pub(crate) fn incompatibilities<'v>(
        &self,
        versions: impl Iterator<Item = &'v Arc<Version>>,
    ) -> Result<Vec<String>, ApiError> {
        let subject = Some(self.registration.subject.as_str());
        let level = Level::of(self.store, subject);
        let property = self.store.setting(subject, "compatibilityGroup").and_then(Value::as_str);
        let group = |it: &Definition| {
            let (property, metadata) = (property?, it.metadata.as_ref()?.value());
            metadata.get("properties")?.get(property).cloned()
        };
        let own_group = group(&self.registration.definition);
        let count = if level.is_transitive {
            usize::MAX
        } else {
            usize::from(level.is_backward || level.is_forward)
        };
        let (new, mut reasons, mut budget) = (self.source()?, Vec::new(), Budget::default());
        for version in versions.filter(|it| group(&it.definition) == own_group).take(count) {
            let (old, before) = (stored(self.store, version)?, reasons.len());
            let directions = [
                (level.is_backward, (&new, "new"), (&old, "old")),
                (level.is_forward, (&old, "old"), (&new, "new")),
            ];
            for (_, reader, writer) in directions.into_iter().filter(|(applies, ..)| *applies) {
                let findings = self.call.worker.check_reads(reader, writer, &mut budget)?;
                reasons.extend(findings.iter().map(|(kind, description)| {
                    format!("{{errorType:'{kind}', description:'{description}'}}")
                }));
            }
            if reasons.len() > before {
                reasons.push(format!("{{oldSchemaVersion: {}}}", version.version));
            }
            if reasons.len() >= REASONS_MAX {
                break;
            }
        }
        if !reasons.is_empty() {
            reasons.push(format!("{{compatibility: '{}'}}", level.name));
        }
        Ok(reasons)
    }
}

fn submitted_source<'s>(
    call: &Call<'_>,
    store: &'s Store,
    context: Context<'_>,
    submitted: &'s Definition,
) -> Result<Source<'s>, SchemaError> {
    // Only the parameter, because a serializer does not know the subject's config.
    let is_renumbered = call.query.flag("normalize");
    Ok(Source { is_renumbered, ..source(store, context, submitted)? })
}

/// `None` if the job will always fail.
fn unless_permanent<T>(result: Result<T, WorkerError>) -> Result<Option<T>, WorkerError> {
    match result {
        Err(error) if error.is_permanent() => Ok(None),
        result => result.map(Some),
    }
}

/// Checks that the caller may read the references, and replaces version -1 by the latest.
fn resolve(
    call: &Call<'_>,
    store: &Store,
    context: Context<'_>,
    references: &[NamedVersion],
) -> Result<Vec<Reference>, ApiError> {
    if references.len() > DEPENDENCIES_MAX {
        return Err(
            SchemaError::Limit { what: "the number of references", max: DEPENDENCIES_MAX }.into()
        );
    }
    let resolved = references.iter().map(|reference| {
        let not_found = || unresolved(&reference.subject, reference.version);
        if !context.is_default() && reference.subject.starts_with(":.:") {
            return Err(not_found().into());
        }
        let subject =
            call.subject(store, &context.resolve(&reference.subject), Operation::Describe)?;
        let target = store.version(&subject, Some(reference.version).filter(|it| *it != -1), false);
        let version = target.map_err(|_| not_found())?.version;
        // A name without a context stays so.
        let subject = match Context::split(&subject) {
            (own, name) if own == context && Context::of(&reference.subject).is_default() => name,
            _ => &subject,
        };
        Ok(Reference { name: reference.name.clone(), subject: subject.to_owned(), version })
    });
    resolved.collect()
}
