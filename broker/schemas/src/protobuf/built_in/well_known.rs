//! The files of `google/protobuf`, which a reference cannot replace.

use std::sync::LazyLock;

use prost_reflect::prost_types::descriptor_proto::ExtensionRange;
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, MessageDescriptor};

use crate::protobuf::compile::compile;
use crate::protobuf::lower::lower;
use crate::protobuf::text::parse;

const DESCRIPTOR: &str = "google/protobuf/descriptor.proto";

/// What `descriptor.proto` of `protoc` 35 adds to, or changes in, that of `prost-reflect`.
const ADDITIONS: &str = "
enum Edition { EDITION_LEGACY = 900; EDITION_2024 = 1001; EDITION_2026 = 1002;
    EDITION_UNSTABLE = 9999; EDITION_MAX = 0x7FFFFFFF; }
enum SymbolVisibility { VISIBILITY_UNSET = 0; VISIBILITY_LOCAL = 1; VISIBILITY_EXPORT = 2; }
message FileDescriptorSet { extensions 536000000; }
message SourceCodeInfo { extensions 536000000; }
message FileDescriptorProto { repeated string option_dependency = 15; }
message DescriptorProto { optional SymbolVisibility visibility = 11; }
message EnumDescriptorProto { optional SymbolVisibility visibility = 6; }
message FieldOptions { optional FeatureSupport feature_support = 22;
    message FeatureSupport { optional Edition edition_introduced = 1;
        optional Edition edition_deprecated = 2; optional string deprecation_warning = 3;
        optional Edition edition_removed = 4; optional string removal_error = 5; } }
message EnumValueOptions { optional FieldOptions.FeatureSupport feature_support = 4; }
message FeatureSet { optional EnforceNamingStyle enforce_naming_style = 7;
    optional VisibilityFeature.DefaultSymbolVisibility default_symbol_visibility = 8;
    extensions 1000 to 10000;
    enum Utf8Validation { NONE = 3; }
    enum EnforceNamingStyle { ENFORCE_NAMING_STYLE_UNKNOWN = 0; STYLE2024 = 1; STYLE_LEGACY = 2;
        STYLE2026 = 3; }
    message VisibilityFeature { enum DefaultSymbolVisibility {
        DEFAULT_SYMBOL_VISIBILITY_UNKNOWN = 0; EXPORT_ALL = 1; EXPORT_TOP_LEVEL = 2; LOCAL_ALL = 3;
        STRICT = 4; } } }
message FeatureSetDefaults { message FeatureSetEditionDefault {
    optional FeatureSet overridable_features = 4; optional FeatureSet fixed_features = 5; } }";

static CURRENT_DESCRIPTOR: LazyLock<FileDescriptorProto> = LazyLock::new(|| {
    let mut file = bundled(DESCRIPTOR).expect("prost-reflect has the file");
    let additions = parse(ADDITIONS).and_then(|it| lower(&it)).expect("the additions are valid");
    merge_messages(&mut file.message_type, additions.message_type);
    merge_enums(&mut file.enum_type, additions.enum_type);
    // The options of Protobuf's own code generators.
    for message in file.message_type.iter_mut().filter(|it| it.name().ends_with("Options")) {
        let range = ExtensionRange { start: Some(990), end: Some(999), options: None };
        message.extension_range.push(range);
    }
    file
});

static OPTION_TYPES: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let schema = compile("import 'confluent/meta.proto';", &[]).expect("the file is built in");
    schema.resolved.parent_pool().clone()
});

/// The types of `descriptor.proto` without any extensions.
static DESCRIPTOR_TYPES: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_proto(CURRENT_DESCRIPTOR.clone()).expect("the additions fit");
    pool
});

pub(in crate::protobuf) fn well_known(name: &str) -> Option<FileDescriptorProto> {
    if name == DESCRIPTOR { Some(CURRENT_DESCRIPTOR.clone()) } else { bundled(name) }
}

/// `descriptor.proto` with Confluent's options.
pub(in crate::protobuf) fn option_types() -> &'static DescriptorPool {
    &OPTION_TYPES
}

/// A message of `descriptor.proto`, without any extensions.
pub(in crate::protobuf) fn descriptor_type(name: &str) -> MessageDescriptor {
    let found = DESCRIPTOR_TYPES.get_message_by_name(&format!("google.protobuf.{name}"));
    found.expect("the caller names a type of descriptor.proto")
}

/// Without file options, which the resolver would decode with a schema's own `FileOptions`.
fn bundled(name: &str) -> Option<FileDescriptorProto> {
    let file = DescriptorPool::global().get_file_by_name(name)?.file_descriptor_proto().clone();
    Some(FileDescriptorProto { options: None, source_code_info: None, ..file })
}

fn merge_messages(messages: &mut Vec<DescriptorProto>, additions: Vec<DescriptorProto>) {
    for addition in additions {
        let Some(message) = messages.iter_mut().find(|it| it.name == addition.name) else {
            messages.push(addition);
            continue;
        };
        message.field.extend(addition.field);
        if !addition.extension_range.is_empty() {
            message.extension_range = addition.extension_range;
        }
        merge_messages(&mut message.nested_type, addition.nested_type);
        merge_enums(&mut message.enum_type, addition.enum_type);
    }
}

fn merge_enums(enums: &mut Vec<EnumDescriptorProto>, additions: Vec<EnumDescriptorProto>) {
    for addition in additions {
        match enums.iter_mut().find(|it| it.name == addition.name) {
            Some(it) => {
                it.value.retain(|old| addition.value.iter().all(|new| new.name != old.name));
                it.value.extend(addition.value);
            }
            None => enums.push(addition),
        }
    }
}
