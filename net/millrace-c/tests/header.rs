//! The committed header is what cbindgen generates.

use std::path::Path;

/// Set by `cargo xtask generate`.
const WRITE: &str = "MILLRACE_WRITE_REFERENCE";

#[test]
fn the_header_is_current() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let config = cbindgen::Config::from_file(folder.join("cbindgen.toml")).unwrap();
    let builder = cbindgen::Builder::new().with_config(config).with_src(folder.join("src/lib.rs"));
    let mut generated = Vec::new();
    builder.generate().unwrap().write(&mut generated);
    // cbindgen puts a space after the renamed pointer types.
    let generated = String::from_utf8(generated).unwrap();
    let generated = generated.replace("client * ", "client *").replace("char * ", "char *");
    let path = folder.join("include/millrace.h");
    if std::env::var_os(WRITE).is_some() {
        std::fs::write(&path, &generated).unwrap();
    }
    let is_current = std::fs::read_to_string(path).unwrap() == generated;
    assert!(is_current, "millrace.h is out of date; run cargo xtask generate header");
}

#[test]
fn the_macro_and_the_maven_artifact_have_the_version_of_the_library() {
    let version = env!("CARGO_PKG_VERSION");
    let number = version.split('.').fold(0, |sum, part| 100 * sum + part.parse::<u32>().unwrap());
    assert_eq!(millrace_c::MILLRACE_VERSION, number);
    assert!(include_str!("../java/pom.xml").contains(&format!("<version>{version}</version>")));
}
