//! A host's name or address, in a form that is safe in certificates, listeners and paths.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// A DNS name in lower case, or an IP address in its shortest form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host(String);

impl Host {
    pub fn with_port(&self, port: impl fmt::Display) -> String {
        if self.0.contains(':') { format!("[{self}]:{port}") } else { format!("{self}:{port}") }
    }

    /// Whether every machine takes this for itself.
    pub fn is_loopback(&self) -> bool {
        let name = self.0.strip_suffix(".localdomain").unwrap_or(&self.0);
        matches!(name.rsplit('.').next(), Some("localhost" | "ip6-localhost" | "ip6-loopback"))
            || name.parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
    }

    /// Has no colon, which `scp` and `tar` take for the end of a host name.
    pub fn folder_name(&self) -> String {
        self.0.replace(':', "_")
    }

    pub fn of_folder(name: &str) -> Option<Host> {
        name.replace('_', ":").parse().ok().filter(|host: &Host| host.folder_name() == name)
    }
}

impl FromStr for Host {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Host, Self::Err> {
        let bare = text.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(text);
        if let Ok(address) = bare.parse::<IpAddr>().map(|it| it.to_canonical()) {
            return match address.is_unspecified() || address.is_multicast() {
                true => Err("clients cannot connect to this address"),
                false => Ok(Host(address.to_string())),
            };
        }
        // Java's TLS rejects any other name, such as one with an underscore.
        let is_label = |label: &str| {
            (1..=63).contains(&label.len())
                && label.trim_matches('-') == label
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        let name = text.strip_suffix('.').unwrap_or(text);
        let last = name.rsplit('.').next().unwrap_or(name);
        let is_number = last.bytes().all(|byte| byte.is_ascii_digit());
        match name.len() <= 253 && name.split('.').all(is_label) && !is_number {
            true => Ok(Host(name.to_ascii_lowercase())),
            false => Err("write one IP address, or one name of letters, digits, `-` and `.`, \
                          without a user or a port"),
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
