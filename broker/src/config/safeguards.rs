//! The protections that a missing setting would turn off: the authorizer, and the login on each listener.

use super::security::{self, Protocol};
use super::{ListenerConfig, Properties, authorizer, keys};

pub(crate) struct Safeguard {
    /// Part of a file name in the log directories, so it never changes.
    pub name: String,
    pub setting: Setting,
}

pub(crate) enum Setting {
    On,
    /// A setting turns it off.
    Off,
    /// Off by default. A broker that had the safeguard refuses to start.
    Missing {
        refusal: String,
    },
}

impl Safeguard {
    pub(crate) fn all(properties: &Properties, listeners: &[ListenerConfig]) -> Vec<Safeguard> {
        let logins = listeners.iter().map(|listener| Safeguard::login(properties, &listener.name));
        [Safeguard::authorizer(properties)].into_iter().chain(logins).collect()
    }

    pub(crate) fn authorizer(properties: &Properties) -> Safeguard {
        let setting = match authorizer::stated(properties) {
            Some(true) => Setting::On,
            Some(false) => Setting::Off,
            None => missing("this broker enforced ACLs", "authorizer.enable", "authorizer.enable=false"),
        };
        Safeguard { name: "authorizer".to_owned(), setting }
    }

    fn login(properties: &Properties, listener: &str) -> Safeguard {
        let past = format!("the listener {listener} required a login");
        let setting = match Protocol::stated(properties, listener) {
            _ if security::authenticates(properties, listener) => Setting::On,
            None => {
                let key = "listener.security.protocol.map";
                missing(&past, key, &format!("{key}={listener}:PLAINTEXT"))
            }
            Some(Protocol::Ssl) if !properties.of_listener(listener).is_given(keys::SSL_CLIENT_AUTH) => {
                missing(&past, "ssl.client.auth", "ssl.client.auth=none")
            }
            Some(_) => Setting::Off,
        };
        Safeguard { name: format!("login.{}", listener.to_ascii_lowercase()), setting }
    }
}

fn missing(past: &str, key: &str, opt_out: &str) -> Setting {
    let refusal = format!(
        "{past} when it last ran, and {key} is not set now. Start the node with its earlier security settings. To give up \
         this protection, set {opt_out}"
    );
    Setting::Missing { refusal }
}
