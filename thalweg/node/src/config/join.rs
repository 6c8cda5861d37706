//! The flags that join a node to a running cluster.

use std::net::Ipv6Addr;
use std::path::PathBuf;

use anyhow::Result;
use thalweg_coordinator::JoinToken;

/// The coordinator to join through, and the token.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct JoinArguments {
    /// Join a running cluster through one of its coordinators (default port 9093). The first start needs
    /// --token-file or --token
    #[arg(long, env = "THALWEG_JOIN", value_name = "HOST[:PORT]", value_parser = join_address)]
    pub join: Option<String>,
    /// A token from `thalweg cluster token create`. Other users of the machine can read this flag; prefer --token-file
    #[arg(long, env = "THALWEG_JOIN_TOKEN", value_name = "TOKEN", hide_env_values = true)]
    pub token: Option<String>,
    /// A file with the token; the node waits for it to appear
    #[arg(long, env = "THALWEG_JOIN_TOKEN_FILE", value_name = "FILE", conflicts_with = "token")]
    pub token_file: Option<PathBuf>,
}

/// `HOST` or `HOST:PORT`; an IPv6 address with a port in brackets.
fn join_address(text: &str) -> Result<String, String> {
    // It would be sent to a name server.
    if text.parse::<JoinToken>().is_ok() {
        return Err(
            "this is a token; give --join a coordinator's HOST:PORT, and the token with --token-file".to_owned()
        );
    }
    if let Ok(address) = text.parse::<Ipv6Addr>() {
        return Ok(format!("[{address}]:{PORT}"));
    }
    let is_host = |host: &str| !host.is_empty() && !host.contains(['/', '@', ' ', ',']);
    let bracketed = text.starts_with('[') && text.ends_with(']');
    match text.rsplit_once(':').filter(|_| !bracketed) {
        None if is_host(text) => Ok(format!("{text}:{PORT}")),
        Some((host, port)) if is_host(host) && port.parse::<u16>().is_ok_and(|port| port > 0) => Ok(text.to_owned()),
        None | Some(_) => Err("it is HOST or HOST:PORT of one coordinator, such as a.example:9093".to_owned()),
    }
}

const PORT: u16 = 9093;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_coordinator_is_named_with_or_without_its_port() {
        for (text, address) in [
            ("a.example", "a.example:9093"),
            ("a:1", "a:1"),
            ("::1", "[::1]:9093"),
            ("[::1]:7", "[::1]:7"),
            ("[::1]", "[::1]:9093"),
        ] {
            assert_eq!(join_address(text).as_deref(), Ok(address));
        }
        for wrong in ["", ":9093", "a:0", "a:x", "a:99999", "http://a:1", "1@a:1", "a,b"] {
            assert!(join_address(wrong).unwrap_err().contains("HOST:PORT"), "{wrong}");
        }
    }
}
