//! The schema in a request: its canonical form, its equivalent in a subject, and its compatibility.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use registry_log::{Context, Definition, Level, Mode, Reference, Registration, Store, Version};
use schemas::limits::DEPENDENCIES_MAX;
use schemas::{Budget, IndexMatch, Schema, SchemaError, SchemaType};
use security::Operation;
use serde_json::Value;

use crate::call::Call;
use crate::error::ApiError;
use crate::parsed::{dependencies, parse, schema_type, unresolved};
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
    pub schema: Schema,
    pub registration: Registration,
    normalize: bool,
    identity: String,
    /// The schema as the request has it.
    submitted: String,
}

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
        let mut definition = Definition {
            schema_type: body
                .schema_type
                .clone()
                .filter(|it| !it.is_empty() && it != SchemaType::Avro.name()),
            references: resolve(call, store, context, references)?,
            metadata: body.metadata.clone().map(Value::Object),
            rule_set: body.rule_set.clone().map(Value::Object),
            schema: body.schema.clone().unwrap_or_default(),
        };
        let (submitted, dependencies) =
            (definition.schema.clone(), dependencies(store, context, &definition)?);
        let mut schema = Schema::parse(schema_type(&definition)?, &submitted, &dependencies)?;
        // Only the parameter, because a serializer does not know the subject's config.
        if call.query.flag("normalize") {
            schema = schema.renumbered(&dependencies)?;
        }
        // Text that another registry has stored keeps its form, and so its id.
        if normalize || store.with_definition(&definition).next().is_none() {
            definition.schema = schema.text(normalize);
            // Formatting adds white space, and the stored text must remain readable.
            if definition.schema.len() > schemas::limits::SCHEMA_BYTES_MAX {
                let (bytes, max) = (definition.schema.len(), schemas::limits::SCHEMA_BYTES_MAX);
                return Err(SchemaError::TooLarge { bytes, max }.into());
            }
        }
        if normalize {
            definition.references.sort();
        }
        let (id, version) = (body.id.filter(|it| *it >= 0), body.version.filter(|it| *it > 0));
        // An import is the print of another registry.
        if id.is_none() && schema.has_ambiguous_indexes() {
            other.insert(KEEPS_ORDER.to_owned(), true.into());
        }
        let registration =
            Registration { subject: subject.to_owned(), definition, id, version, other };
        let identity = schema.identity(normalize);
        Ok(Candidate { call, store, schema, registration, normalize, identity, submitted })
    }

    /// The version of the subject that `accepts` and that has an equivalent schema. If there are
    /// several, each is still found by its own text; otherwise the newest wins.
    pub(crate) fn find(&self, accepts: impl Fn(&Version) -> bool) -> Option<&'a Arc<Version>> {
        let own = &self.registration.definition;
        let versions = || self.store.versions(&self.registration.subject).filter(|it| accepts(it));
        let same = versions().rfind(|it| it.definition == *own);
        let fingerprint = hash(&self.identity);
        let is_equivalent =
            |it: &&Arc<Version>| self.compare(it, &self.identity, fingerprint) == IndexMatch::Exact;
        same.or_else(|| {
            versions().rfind(|it| it.definition.schema == own.schema && is_equivalent(it))
        })
        .or_else(|| versions().rfind(is_equivalent))
    }

    /// Like [`Candidate::find`], for a request that cannot add a version. A close one then serves
    /// too: one whose message indexes suit only some readers, or whose numbers an earlier release
    /// has rounded.
    pub(crate) fn find_closest(
        &self,
        accepts: impl Fn(&Version) -> bool,
    ) -> Option<&'a Arc<Version>> {
        let newest = |identity: &str| {
            let (mut versions, fingerprint) =
                (self.store.versions(&self.registration.subject), hash(identity));
            versions.rfind(|it| {
                accepts(it) && self.compare(it, identity, fingerprint) != IndexMatch::Different
            })
        };
        (self.find(&accepts).or_else(|| newest(&self.identity)))
            .or_else(|| newest(&self.rounded_identity()?))
    }

    fn rounded_identity(&self) -> Option<String> {
        let schema =
            self.schema.schema_type().with_rounded_numbers(&self.submitted, self.normalize)?;
        let rounded = Definition { schema, ..self.registration.definition.clone() };
        Some(parse(self.store, self.context(), &rounded).ok()?.0.identity(self.normalize))
    }

    fn context(&self) -> Context<'_> {
        Context::of(&self.registration.subject)
    }

    /// `Different` unless the version has this identity. Metadata, rules and references count only
    /// if the request has them. A class that is generated from Avro has the types of its references
    /// in place.
    fn compare(&self, version: &Arc<Version>, identity: &str, fingerprint: u64) -> IndexMatch {
        let (own, other) = (&self.registration.definition, &version.definition);
        let parsed = || self.call.registry.parsed.get(self.store, version);
        let fingerprints =
            || parsed().map_or([0; 2], |it| [false, true].map(|form| hash(&it.identity(form))));
        let is_same = |a: &Reference, b: &Reference| {
            (&a.name, a.version) == (&b.name, b.version)
                && a.target(self.context()) == b.target(self.context())
        };
        let has_same_references = || {
            own.references.len() == other.references.len()
                && own.references.iter().all(|a| other.references.iter().any(|b| is_same(a, b)))
        };
        let is_likely = own.schema_type == other.schema_type
            && version.fingerprints.get_or_init(fingerprints)[usize::from(self.normalize)]
                == fingerprint
            && own.is_contract_of(other)
            && (own.references.is_empty() || has_same_references());
        match is_likely.then(parsed) {
            Some(Ok(stored)) if stored.identity(self.normalize) == identity => {
                self.schema.index_match(&stored, version.other.contains_key(KEEPS_ORDER))
            }
            _ => IndexMatch::Different,
        }
    }

    /// Completes the definition as Confluent's registry does. A new version inherits the metadata
    /// and rules that it does not state, and an import shares the text that its id already has.
    pub(crate) fn complete(&mut self, mode: Mode) {
        let Registration { subject, id, .. } = &self.registration;
        let holder = id.and_then(|id| self.store.with_id(Context::of(subject), id).next());
        if let Some(holder) = holder
            && self.compare(holder, &self.identity, hash(&self.identity)) != IndexMatch::Different
        {
            self.registration.definition = holder.definition.clone();
        } else if let Some(previous) = self.store.live_versions(subject).next_back()
            && mode != Mode::Import
        {
            let (own, previous) = (&mut self.registration.definition, &previous.definition);
            own.metadata = own.metadata.take().or_else(|| previous.metadata.clone());
            own.rule_set = own.rule_set.take().or_else(|| previous.rule_set.clone());
        }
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
        let group =
            |it: &Definition| it.metadata.as_ref()?.get("properties")?.get(property?).cloned();
        let own_group = group(&self.registration.definition);
        let count = if level.is_transitive {
            usize::MAX
        } else {
            usize::from(level.is_backward || level.is_forward)
        };
        let (mut reasons, mut budget) = (Vec::new(), Budget::default());
        for version in versions.filter(|it| group(&it.definition) == own_group).take(count) {
            let (old, before) =
                (self.call.registry.parsed.get(self.store, version)?, reasons.len());
            let directions = [
                (level.is_backward, (&self.schema, "new"), (&*old, "old")),
                (level.is_forward, (&*old, "old"), (&self.schema, "new")),
            ];
            for (_, reader, writer) in directions.into_iter().filter(|(applies, ..)| *applies) {
                reasons.extend(reader.0.check_reads(writer.0, &mut budget)?.iter().map(|it| {
                    let description = it.describe(reader.1, writer.1);
                    format!("{{errorType:'{}', description:'{description}'}}", it.kind)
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

fn hash(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}
