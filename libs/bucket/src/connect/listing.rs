//! Adapts the pages of a listing to `object_store`.

use object_store::client::HttpRequest;
use object_store::path::Path;

pub(super) fn is_asked_by(request: &HttpRequest) -> bool {
    let query = request.uri().query().unwrap_or_default();
    query.split('&').any(|pair| matches!(pair, "list-type=2" | "comp=list"))
}

/// Removes the entries that no [`Path`] can name. `object_store` fails a whole listing for a key such as `a//b`, and lists the folder
/// marker `a/` as an object `a`. Everything else stays as it is, so that crate still notices a malformed page.
pub(super) fn without_foreign_keys(page: &str) -> String {
    ENTRIES.iter().fold(page.to_owned(), |page, (entry, name, ending)| {
        let (mut kept, mut rest) = (String::new(), page.as_str());
        while let Some((before, content, after)) = split_at_element(rest, entry) {
            let is_kept = split_at_element(content, name).is_none_or(|(_, name, _)| is_path(name, ending));
            kept.push_str(if is_kept { &rest[..rest.len() - after.len()] } else { before });
            rest = after;
        }
        kept + rest
    })
}

/// The text before, in and after the first such element. A key cannot imitate a tag, because XML escapes `<`.
fn split_at_element<'a>(xml: &'a str, name: &str) -> Option<(&'a str, &'a str, &'a str)> {
    let (before, rest) = xml.split_once(&format!("<{name}>"))?;
    let (content, after) = rest.split_once(&format!("</{name}>"))?;
    Some((before, content, after))
}

fn is_path(escaped: &str, ending: &str) -> bool {
    quick_xml::escape::unescape(escaped).is_ok_and(|name| {
        let name = name.strip_suffix(ending).unwrap_or(&name);
        Path::parse(name).is_ok_and(|path| path.as_ref() == name)
    })
}

/// An entry's element, the element of its name, and the name's ending. The last two are Azure's.
const ENTRIES: [(&str, &str, &str); 4] =
    [("Contents", "Key", ""), ("CommonPrefixes", "Prefix", "/"), ("Blob", "Name", ""), ("BlobPrefix", "Name", "/")];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_of_azure_loses_only_its_foreign_entries() {
        let page = |blobs: &[&str], folders: &[&str]| {
            let blobs = blobs.iter().map(|name| format!("<Blob><Name>{name}</Name><Properties/></Blob>"));
            let folders = folders.iter().map(|name| format!("<BlobPrefix><Name>{name}</Name></BlobPrefix>"));
            format!("<Blobs>{}</Blobs><NextMarker>a//b</NextMarker>", String::from_iter(blobs.chain(folders)))
        };
        let listed = page(&["a//b", "a/b", "a/", "a&#10;", "a&amp;b", "/a"], &["a//", "a/c/", "a/../"]);
        assert_eq!(without_foreign_keys(&listed), page(&["a/b", "a&amp;b"], &["a/c/"]));
        assert_eq!(without_foreign_keys("<Blobs><Blob><Name>a//b"), "<Blobs><Blob><Name>a//b");
    }
}
