//! The profiles of a user: `NAME.properties` files in Kafka's client format, and a file `current`
//! that names one of them. They may hold passwords, so only their owner can read them.

use crate::security_flags::{Properties, read_properties};
use anyhow::{Context, Result, bail, ensure};
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

pub const BOOTSTRAP_KEY: &str = "bootstrap.servers";
const SUFFIX: &str = ".properties";
const CURRENT: &str = "current";
const NAME_BYTES_MAX: usize = 100;

pub struct Profiles {
    directory: PathBuf,
}

impl Profiles {
    pub fn of_user() -> Result<Self> {
        let variable = |name| std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
        let home = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
        let home = home.context("profiles need HOME or XDG_CONFIG_HOME to be set")?;
        Ok(Self { directory: home.join("millrace/profiles") })
    }

    pub fn names(&self) -> Result<Vec<String>> {
        let entries = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.with_context(|| self.directory.display().to_string())?,
        };
        let name = |entry: fs::DirEntry| {
            Some(entry.file_name().to_str()?.strip_suffix(SUFFIX)?.to_owned())
        };
        let mut names: Vec<String> = entries.flatten().filter_map(name).collect();
        names.sort();
        Ok(names)
    }

    pub fn path(&self, name: &str) -> Result<PathBuf> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        ensure!(
            (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed),
            "a profile name has 1 to {NAME_BYTES_MAX} letters, digits, `.`, `_` or `-`"
        );
        Ok(self.directory.join(format!("{name}{SUFFIX}")))
    }

    pub fn read(&self, name: &str) -> Result<Properties> {
        let path = self.existing(name)?;
        let context = || format!("profile {name} in {}", path.display());
        let properties = read_properties(&path).with_context(context)?;
        // Falling back to localhost would run the command on the wrong cluster.
        let Some(bootstrap) = properties.get(BOOTSTRAP_KEY) else {
            bail!("{} has no line {BOOTSTRAP_KEY}=HOST:PORT", context());
        };
        check_addresses(bootstrap).with_context(context)?;
        Ok(properties)
    }

    pub fn current(&self) -> Result<Option<String>> {
        let path = self.directory.join(CURRENT);
        // A service account often inherits a HOME that it cannot enter.
        if !path.exists() {
            return Ok(None);
        }
        let bytes = fs::read(&path).with_context(|| path.display().to_string())?;
        Ok(Some(config::decode_properties(&bytes).trim().to_owned()).filter(|it| !it.is_empty()))
    }

    pub fn set_current(&self, name: Option<&str>) -> Result<()> {
        if let Some(name) = name {
            self.read(name)?;
        }
        self.replace(&self.directory.join(CURRENT), &format!("{}\n", name.unwrap_or_default()))
    }

    pub fn write(&self, name: &str, properties: &Properties) -> Result<()> {
        let text = provisioning::properties_text(&Vec::from_iter(properties.clone()));
        self.replace(&self.path(name)?, &text)
    }

    pub fn delete(&self, name: &str) -> Result<()> {
        let path = self.existing(name)?;
        if self.current()?.as_deref() == Some(name) {
            self.set_current(None)?;
        }
        fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))
    }

    fn existing(&self, name: &str) -> Result<PathBuf> {
        let path = self.path(name)?;
        ensure!(
            path.exists(),
            "profile {name} does not exist; `millrace profile list` shows those that do"
        );
        Ok(path)
    }

    /// Replaces a file in one step, so that a command never reads half of it.
    fn replace(&self, path: &Path, text: &str) -> Result<()> {
        let temporary = self.directory.join(format!(".{}.new", std::process::id()));
        let replace = || {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
            let mut options = OpenOptions::new();
            let mut file =
                options.write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&temporary, path)
        };
        replace().with_context(|| format!("cannot write {}", path.display()))
    }
}

pub fn check_addresses(list: &str) -> Result<()> {
    let has_port = |it: &str| it.rsplit_once(':').is_some_and(|it| it.1.parse::<u16>().is_ok());
    let mut addresses = list.trim_end_matches(',').split(',').map(str::trim);
    let is_valid = addresses.all(|it| has_port(it) || it.starts_with("unix:/"));
    ensure!(
        is_valid,
        "`{list}` is not HOST:PORT or unix:/path, separated by commas and without quotes"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    fn profiles() -> (tempfile::TempDir, Profiles) {
        let home = tempfile::tempdir().unwrap();
        let directory = home.path().join("profiles");
        (home, Profiles { directory })
    }

    #[test]
    fn a_profile_keeps_any_password_and_only_its_owner_can_read_it() {
        let (_home, profiles) = profiles();
        let pairs = [(BOOTSTRAP_KEY, "a:1"), ("sasl.password", "#a\\b\n=é🔑\\"), ("a b:c", "")];
        let written = Properties::from(pairs.map(|(k, v)| (k.to_owned(), v.to_owned())));
        profiles.write("p", &written).unwrap();
        profiles.set_current(Some("p")).unwrap();
        assert_eq!(profiles.read(&profiles.current().unwrap().unwrap()).unwrap(), written);
        let mode = fs::metadata(profiles.path("p").unwrap()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        profiles.delete("p").unwrap();
        assert_eq!((profiles.names().unwrap(), profiles.current().unwrap()), (Vec::new(), None));
    }

    #[test]
    fn a_name_that_is_a_path_and_a_profile_without_an_address_are_rejected() {
        let (_home, profiles) = profiles();
        assert!(profiles.write("../p", &Properties::new()).is_err());
        profiles.write("p", &Properties::new()).unwrap();
        assert!(profiles.read("p").unwrap_err().to_string().contains(BOOTSTRAP_KEY));
        profiles.write("p", &[(BOOTSTRAP_KEY.to_owned(), "\"a:1\"".to_owned())].into()).unwrap();
        assert!(format!("{:#}", profiles.read("p").unwrap_err()).contains("without quotes"));
    }
}
