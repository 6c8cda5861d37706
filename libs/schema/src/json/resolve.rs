//! Finds the target of a `$ref` in the schema and its references. Nothing is ever fetched.

use std::collections::{BTreeMap, HashMap};

use percent_encoding::percent_decode_str;
use url::Url;

use crate::json_tree::{Kind, Tree, excerpt};

/// The base of a schema without `$id`.
const DEFAULT_BASE: &str = "https://schema.invalid/";
const URL_BYTES_MAX: usize = 2048;
const RESOURCES_MAX: usize = 5_000;
/// The name under which `$recursiveAnchor` is kept. No other anchor is empty.
const RECURSIVE_ANCHOR: &str = "";

#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
}

impl Draft {
    fn named(url: &str) -> Option<Draft> {
        let path = url.split_once("://json-schema.org/")?.1;
        let drafts = [
            ("draft-04/", Draft::V4),
            ("draft-06/", Draft::V6),
            ("draft-07/", Draft::V7),
            ("draft/2019-09/", Draft::V2019),
            ("draft/2020-12/", Draft::V2020),
        ];
        drafts.into_iter().find(|(start, _)| path.starts_with(start)).map(|(_, draft)| draft)
    }

    fn declared_by(tree: &Tree<'_>) -> Option<Draft> {
        Draft::named(tree.get("$schema")?.as_str()?)
    }
}

/// A subschema, and the index of the resource that contains it.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) tree: &'a Tree<'a>,
    resource: usize,
}

impl Place<'_> {
    /// No two values start at the same byte.
    pub(super) fn address(self) -> usize {
        self.tree.text.as_ptr().addr()
    }
}

/// A document, or a subschema with an `$id`.
struct Resource<'a> {
    tree: &'a Tree<'a>,
    document: usize,
    base: Url,
    draft: Draft,
}

pub(super) enum Target<'a> {
    Schema(Place<'a>),
    MetaSchema,
}

#[derive(Default)]
pub(super) struct Resolver<'a> {
    resources: Vec<Resource<'a>>,
    by_address: HashMap<usize, usize>,
    /// By a reference's name as written, and by absolute URL.
    by_name: HashMap<String, Vec<usize>>,
    anchors: HashMap<(usize, &'a str), Place<'a>>,
    dynamic_anchors: HashMap<&'a str, Vec<Place<'a>>>,
    /// The objects that pointers have passed, by address.
    members: HashMap<usize, BTreeMap<&'a str, &'a Tree<'a>>>,
    root_resource: usize,
}

impl<'a> Resolver<'a> {
    /// Each reference comes with its names. Also returns the place of `root`.
    pub(super) fn new(
        root: &'a Tree<'a>,
        references: &'a [(Vec<&'a str>, Tree<'a>)],
    ) -> Result<(Resolver<'a>, Place<'a>), String> {
        let mut resolver = Resolver::default();
        let default_base = Url::parse(DEFAULT_BASE).map_err(|error| error.to_string())?;
        let root = resolver.add_document(root, references.len(), default_base.clone())?;
        resolver.root_resource = root.resource;
        let root_base = resolver.resources[root.resource].base.clone();
        for (document, (names, tree)) in references.iter().enumerate() {
            let names = names.iter().map(|name| split_fragment(name).0);
            let locate = |name| join(&root_base, name).or_else(|| join(&default_base, name));
            let urls: Vec<Url> = names.clone().filter_map(locate).collect();
            let place = resolver.add_document(tree, document, urls.first().unwrap_or(&default_base).clone())?;
            for name in names.chain(urls.iter().map(Url::as_str)) {
                resolver.by_name.entry(name.to_owned()).or_default().push(place.resource);
            }
        }
        Ok((resolver, root))
    }

    pub(super) fn draft(&self, place: Place<'a>) -> Draft {
        self.resources[place.resource].draft
    }

    pub(super) fn document(&self, place: Place<'a>) -> usize {
        self.resources[place.resource].document
    }

    pub(super) fn child(&self, parent: Place<'a>, tree: &'a Tree<'a>) -> Place<'a> {
        let place = Place { tree, ..parent };
        Place { tree, resource: self.by_address.get(&place.address()).copied().unwrap_or(parent.resource) }
    }

    fn add_document(&mut self, tree: &'a Tree<'a>, document: usize, location: Url) -> Result<Place<'a>, String> {
        let draft = Draft::declared_by(tree).unwrap_or(Draft::V7);
        let base = id_of(tree, draft).and_then(|id| join(&location, split_fragment(id).0)).unwrap_or(location);
        let place = self.add_resource(Resource { tree, document, base, draft })?;
        self.scan(place)?;
        Ok(place)
    }

    fn add_resource(&mut self, resource: Resource<'a>) -> Result<Place<'a>, String> {
        if self.resources.len() >= RESOURCES_MAX {
            return Err(format!("more than {RESOURCES_MAX} subschemas have an $id"));
        }
        let place = Place { tree: resource.tree, resource: self.resources.len() };
        self.by_address.insert(place.address(), place.resource);
        self.by_name.entry(resource.base.to_string()).or_default().push(place.resource);
        if resource.draft == Draft::V2019 && place.tree.get("$recursiveAnchor").is_some_and(Tree::is_true) {
            self.dynamic_anchors.entry(RECURSIVE_ANCHOR).or_default().push(place);
        }
        self.resources.push(resource);
        Ok(place)
    }

    /// Records the anchors of `place` and the resources below it.
    fn scan(&mut self, place: Place<'a>) -> Result<(), String> {
        let draft = self.draft(place);
        let text_of = |keyword| place.tree.get(keyword).and_then(Tree::as_str).filter(|name| !name.is_empty());
        let dynamic = text_of("$dynamicAnchor");
        if let Some(name) = dynamic.filter(|name| !self.anchors.contains_key(&(place.resource, *name))) {
            self.dynamic_anchors.entry(name).or_default().push(place);
        }
        let in_id = id_of(place.tree, draft).map(|id| split_fragment(id).1);
        for name in [in_id, text_of("$anchor"), dynamic].into_iter().flatten() {
            self.anchors.entry((place.resource, name)).or_insert(place);
        }
        for (keyword, value) in place.tree.sorted_members() {
            let children: Vec<&Tree<'_>> = match keyword {
                "definitions" | "$defs" | "properties" | "patternProperties" | "dependencies" | "dependentSchemas" => {
                    value.sorted_members().into_values().collect()
                }
                "const" | "enum" | "default" | "examples" => continue,
                _ => value.items().iter().chain([value]).collect(),
            };
            for tree in children.into_iter().filter(|tree| matches!(tree.kind, Kind::Object(_))) {
                let parent = &self.resources[place.resource];
                let id = id_of(tree, draft).map(|id| split_fragment(id).0);
                let id = id.filter(|id| !id.is_empty() && (draft >= Draft::V2019 || tree.get("$ref").is_none()));
                let child = match id.and_then(|id| join(&parent.base, id)) {
                    Some(base) => {
                        let draft = Draft::declared_by(tree).unwrap_or(draft);
                        self.add_resource(Resource { tree, document: parent.document, base, draft })?
                    }
                    None => Place { tree, ..place },
                };
                self.scan(child)?;
            }
        }
        Ok(())
    }

    pub(super) fn resolve(&mut self, from: Place<'a>, reference: &str) -> Result<Target<'a>, String> {
        let (name, fragment) = split_fragment(reference);
        let Some(resource) = self.find_resource(from, name) else {
            return Draft::named(name).map(|_| Target::MetaSchema).ok_or_else(|| {
                format!("\"{}\" is not among the references; register it and add it under that name", excerpt(name))
            });
        };
        let decoded = percent_decode_str(fragment).decode_utf8().ok();
        let found = decoded.and_then(|fragment| self.find_fragment(resource, &fragment));
        found.map(Target::Schema).ok_or_else(|| format!("\"{}\" points to nothing", excerpt(reference)))
    }

    /// The target of a `$dynamicRef` or `$recursiveRef` that [`Resolver::resolve`] resolved to `first`.
    pub(super) fn resolve_dynamic(&self, first: Place<'a>, reference: &str) -> Result<Place<'a>, String> {
        let candidates = self.dynamic_anchors.get(split_fragment(reference).1).map_or(&[][..], Vec::as_slice);
        if candidates.len() < 2 || candidates.iter().all(|place| place.address() != first.address()) {
            return Ok(first);
        }
        // The outermost resource decides, and that is the root for every record.
        candidates.iter().copied().find(|place| place.resource == self.root_resource).ok_or_else(|| {
            format!("\"{}\" has several possible targets; declare the anchor in the root schema", excerpt(reference))
        })
    }

    fn find_resource(&self, from: Place<'a>, name: &str) -> Option<usize> {
        if name.is_empty() {
            return Some(from.resource);
        }
        let Resource { base, document, .. } = &self.resources[from.resource];
        let named = |name: &str| self.by_name.get(name).map_or(&[][..], Vec::as_slice);
        let (by_url, as_written) = (join(base, name).map_or(&[][..], |url| named(url.as_str())), named(name));
        let document_of = |resource: &&usize| self.resources[**resource].document;
        // Versions of one schema may share a name. A reference precedes the schemas that use it.
        let is_earlier = |resource: &&usize| document_of(resource) < *document;
        let own = by_url.iter().find(|resource| document_of(resource) == *document);
        let earlier = || as_written.iter().rfind(is_earlier).or_else(|| by_url.iter().rfind(is_earlier));
        own.or_else(earlier).or(as_written.first()).or(by_url.first()).copied()
    }

    fn find_fragment(&mut self, resource: usize, fragment: &str) -> Option<Place<'a>> {
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return self.anchors.get(&(resource, fragment)).copied();
        }
        let mut place = Place { tree: self.resources[resource].tree, resource };
        for token in fragment.split('/').skip(1) {
            let tree = match &place.tree.kind {
                Kind::Array(items) => items.get(token.parse::<usize>().ok()?)?,
                _ => {
                    let members = self.members.entry(place.address()).or_insert_with(|| place.tree.sorted_members());
                    *members.get(token.replace("~1", "/").replace("~0", "~").as_str())?
                }
            };
            place = self.child(place, tree);
        }
        Some(place)
    }
}

fn id_of<'a>(tree: &'a Tree<'a>, draft: Draft) -> Option<&'a str> {
    tree.get(if draft == Draft::V4 { "id" } else { "$id" })?.as_str()
}

fn split_fragment(reference: &str) -> (&str, &str) {
    reference.split_once('#').unwrap_or((reference, ""))
}

fn join(base: &Url, name: &str) -> Option<Url> {
    (name.len() <= URL_BYTES_MAX).then(|| base.join(name).ok())?.filter(|url| url.as_str().len() <= URL_BYTES_MAX)
}
