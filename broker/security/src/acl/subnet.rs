//! [`Subnet`]: the client addresses that an ACL's host stands for (KIP-1276).

use std::net::{IpAddr, Ipv4Addr};

/// The addresses of one family that share a prefix. As in Kafka, `::/0` has no IPv4 address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subnet {
    /// Any address of the subnet, in canonical form.
    address: IpAddr,
    /// The number of bits after the prefix.
    host_bits: u32,
}

impl Subnet {
    /// Parses CIDR notation, or a single address. Bits after the prefix are ignored.
    pub fn parse(text: &str) -> Option<Subnet> {
        let Some((address, prefix)) = text.split_once('/') else {
            let address: IpAddr = text.parse().ok()?;
            return Some(Subnet { address: address.to_canonical(), host_bits: 0 });
        };
        let written = network_address(address)?;
        let host_bits = width(written).checked_sub(decimal(prefix)?.into())?;
        let address = written.to_canonical();
        (host_bits <= width(address)).then_some(Subnet { address, host_bits })
    }

    /// Whether the subnet has this address, which must be in canonical form.
    pub(crate) fn contains(self, address: IpAddr) -> bool {
        let difference = match (self.address, address) {
            (IpAddr::V4(own), IpAddr::V4(other)) => u128::from(own.to_bits() ^ other.to_bits()),
            (IpAddr::V6(own), IpAddr::V6(other)) => own.to_bits() ^ other.to_bits(),
            (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return false,
        };
        u128::BITS - difference.leading_zeros() <= self.host_bits
    }
}

/// Kafka also accepts leading zeros and brackets in a subnet, so a link may copy such rules.
fn network_address(text: &str) -> Option<IpAddr> {
    if text.contains(':') {
        let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        return bare.unwrap_or(text).parse().ok();
    }
    let octets: Vec<u8> = text.split('.').map(decimal).collect::<Option<_>>()?;
    Some(Ipv4Addr::from(<[u8; 4]>::try_from(octets).ok()?).into())
}

fn decimal(text: &str) -> Option<u8> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

fn width(address: IpAddr) -> u32 {
    if address.is_ipv4() { u32::BITS } else { u128::BITS }
}
