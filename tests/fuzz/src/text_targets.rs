//! The parsers of join tokens and of the hosts of ACLs.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use thalweg_model::acl::Hosts;

// The whole coordinator takes minutes to build, and the module needs nothing else from it.
#[path = "../../../coordinator/src/token.rs"]
pub mod token;

use token::JoinToken;

/// A token that is accepted prints as it was typed, and an ACL's network contains its own address.
pub fn tokens_and_hosts(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    // With the right checksum, so that the input reaches the fields.
    let checked = format!("{text}.{:08x}", crc32c::crc32c(text.as_bytes()));
    for typed in [&*text, &checked] {
        if let Ok(token) = typed.parse::<JoinToken>() {
            assert_eq!(token.to_string(), typed.trim());
            let other_pin = token.pin().xor(Some([0; 32]));
            assert_ne!(token.clone().with_pin(other_pin).secret_hash(), token.secret_hash());
            assert!(JoinToken::new(&token.cluster_id, 0, [0; 16]).to_string().parse::<JoinToken>().is_ok());
        }
    }
    if let Ok(hosts) = text.parse::<Hosts>() {
        let own = text.split('/').next().and_then(|address| address.parse::<IpAddr>().ok());
        assert!(own.is_none_or(|own| hosts.contains(own)));
        let contains_both = hosts.contains(Ipv4Addr::BROADCAST.into()) && hosts.contains(Ipv6Addr::LOCALHOST.into());
        assert_eq!(contains_both, text == "*");
    }
}
