//! Takes the reason from the body of a refusal. Such a body can repeat the request, and its text reaches logs and terminals.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::Request;
use http::header::CONTENT_TYPE;
use percent_encoding::percent_decode_str;
use regex::{Captures, Regex};
use serde_json::Value;
use url::form_urlencoded;

/// The secret parts of a request. Has no `Debug`.
#[derive(Default)]
pub struct Credentials(Vec<String>);

impl Credentials {
    /// Finds them by the names of the headers, of the URL's parameters, and of the fields if `body` is a form.
    pub fn of<B>(request: &Request<B>, body: &[u8]) -> Credentials {
        let mut secrets = Vec::new();
        for (name, value) in request.headers() {
            if value.is_sensitive() || is_secret(name.as_str()) {
                let value = String::from_utf8_lossy(value.as_bytes());
                secrets.extend(value.strip_prefix("Basic ").and_then(password).into_iter().flatten());
                secrets.push(value.split_once(' ').map_or(&*value, |(_scheme, rest)| rest).to_owned());
            }
        }

        let media_type = request.headers().get(CONTENT_TYPE).map_or(&[][..], |value| value.as_bytes());
        let form = if media_type.starts_with(b"application/x-www-form-urlencoded") { body } else { &[] };
        let query = request.uri().query().unwrap_or_default().as_bytes();
        let fields = form_urlencoded::parse(query).chain(form_urlencoded::parse(form));
        for (_, value) in fields.filter(|(name, _)| is_secret(name)) {
            secrets.push(form_urlencoded::byte_serialize(value.as_bytes()).collect());
            secrets.push(value.into_owned());
        }

        // Replacing a short value would garble ordinary words, and so give it away.
        secrets.retain(|secret| secret.len() >= 8);
        Credentials(secrets)
    }

    /// Replaces these credentials, all that looks like a JWT, and each Basic login. The client adds a proxy's login later.
    pub fn hide(&self, text: &str) -> String {
        static JWT: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r"eyJ[A-Za-z0-9_-]+\.[A-Za-z0-9_.-]+").expect("a valid pattern"));
        static BASIC: LazyLock<Regex> =
            LazyLock::new(|| Regex::new("Basic ([A-Za-z0-9+/]+=*)").expect("a valid pattern"));
        let text = self.0.iter().fold(text.to_owned(), |text, secret| text.replace(secret, HIDDEN));
        let text = BASIC.replace_all(&text, |found: &Captures<'_>| match password(&found[1]) {
            Some(_) => format!("Basic {HIDDEN}"),
            None => found[0].to_owned(),
        });
        JWT.replace_all(&text, HIDDEN).into_owned()
    }

    /// The code and message of a JSON or XML error, the title of a web page, or the start of other text. The result is as of
    /// [`one_line`], and has no credentials.
    pub fn reason(&self, body: &[u8]) -> Option<String> {
        let text = body.utf8_chunks().next()?.valid().trim_start_matches('\u{feff}').trim_start();
        let reason = match text.chars().next()? {
            '{' | '[' => of_json(&serde_json::from_str(text).ok()?),
            '<' => of_markup(text)?,
            _ => text.to_owned(),
        };
        Some(one_line(&self.hide(&reason))).filter(|reason| !reason.is_empty())
    }
}

fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET_WORDS.iter().any(|word| name.contains(word))
}

/// As it was sent, and decoded as OAuth clients encode it (RFC 6749, 2.3.1).
fn password(basic: &str) -> Option<[String; 2]> {
    let pair = String::from_utf8(STANDARD.decode(basic).ok()?).ok()?;
    let (_, password) = pair.split_once(':')?;
    Some([password.to_owned(), percent_decode_str(password).decode_utf8_lossy().into_owned()])
}

fn of_json(error: &Value) -> String {
    let message = MESSAGE_POINTERS.iter().find_map(|pointer| error.pointer(pointer)?.as_str());
    Vec::from_iter(error["error"].as_str().into_iter().chain(message)).join(": ")
}

fn of_markup(text: &str) -> Option<String> {
    let Some(code) = xml_element(text, "Code") else { return xml_element(text, "title").map(str::to_owned) };
    // Azure's further lines hold the request's id and time.
    let message = xml_element(text, "Message").and_then(|message| message.lines().next()).unwrap_or_default();
    Some(format!("{code} {}", message.trim_end_matches('.')))
}

/// The text at the start of the first such element.
pub fn xml_element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0)
}

/// At most 1,000 characters, with single spaces in place of line breaks and other control characters.
pub fn one_line(text: &str) -> String {
    let words = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
    words.flat_map(|word| std::iter::once(' ').chain(word.chars())).skip(1).take(LINE_CHARS_MAX).collect()
}

const SECRET_WORDS: [&str; 8] = ["assertion", "auth", "cookie", "key", "password", "secret", "sig", "token"];
/// Of OAuth (RFC 6749, 5.2), Iceberg and Google, Kubernetes and most others, Okta, and RFC 9457.
const MESSAGE_POINTERS: [&str; 5] = ["/error_description", "/error/message", "/message", "/errorSummary", "/detail"];
const HIDDEN: &str = "[hidden]";
const LINE_CHARS_MAX: usize = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_one_bounded_line_from_the_known_fields() {
        for (body, expected) in [
            (
                &br#"{"error": "invalid_scope", "error_description": "a\r\n\u001b[2Jb"}"#[..],
                Some("invalid_scope: a [2Jb"),
            ),
            (br#"{"error": {"message": "no table", "stack": ["a"]}}"#, Some("no table")),
            (br#"{"kind": "Status", "message": "forbidden"}"#, Some("forbidden")),
            (br#"{"access_token": "a"}"#, None),
            (br#"{"access_token": "a"#, None),
            (b"\xef\xbb\xbf<Error><Code>A</Code><Message>B.\nId</Message><Token>c</Token></Error>", Some("A B")),
            (b"<html><title>Blocked</title><body>text</body></html>", Some("Blocked")),
            (b" no healthy upstream\n", Some("no healthy upstream")),
            (b"Basic login failed: Basic YTpi", Some("Basic login failed: Basic [hidden]")),
            (b"\x1f\x8b\x08", None),
            (b"", None),
        ] {
            assert_eq!(Credentials::default().reason(body).as_deref(), expected, "{}", body.escape_ascii());
        }
        assert_eq!(Credentials::default().reason("é".repeat(5_000).as_bytes()).unwrap().chars().count(), 1_000);
    }

    #[test]
    fn a_reason_does_not_repeat_the_credentials() {
        let basic = STANDARD.encode("app:SECRET%2Fbasic");
        let request = Request::post("http://a.test/?sig=SECRET%2Bquery&prefix=some-prefix")
            .header("authorization", format!("Basic {basic}"))
            .header("x-amz-security-token", "SECRET-session")
            .header("content-type", "application/x-www-form-urlencoded");
        let credentials = Credentials::of(&request.body(()).unwrap(), b"client_secret=SECRET-form&scope=some-scope");
        let escaped_jwt = r"\u0065yJhbGciOiJub25lIn0.e30.c2ln";
        for secret in [
            basic.as_str(),
            r"SECRET\/basic",
            "SECRET%2Fbasic",
            "SECRET+query",
            "SECRET%2Bquery",
            "SECRET-session",
            "SECRET-form",
            escaped_jwt,
        ] {
            let body = format!(r#"{{"message": "some-prefix {secret} some-scope"}}"#);
            assert_eq!(credentials.reason(body.as_bytes()).unwrap(), "some-prefix [hidden] some-scope");
        }
    }
}
