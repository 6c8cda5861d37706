//! Loads the imports of a file and resolves its type names.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use prost::Message as _;
use prost_reflect::{DescriptorError, DescriptorPool};
use prost_types::source_code_info::Location;

use super::descriptor::{self, Field, File, Message, Target, join};
use super::model::{Facts, Model};
use super::source::{self, Parsed};
use super::{builtin, excerpt, invalid, similar_names};
use crate::{Error, Result, SchemaSource};

#[derive(Clone, Default)]
pub(super) struct Imports {
    pool: DescriptorPool,
    facts: Facts,
    /// For each loaded path, the paths that it imports publicly, directly or not.
    exports: BTreeMap<String, BTreeSet<String>>,
    declaration_count: usize,
    /// Of all full names and import paths.
    longest_name_bytes: usize,
}

impl Imports {
    /// Reads only `references` and the built-in files.
    pub(super) fn load(root: &File, references: &[SchemaSource<'_>], words_left: &mut usize) -> Result<Imports> {
        let texts: BTreeMap<&str, &str> = references.iter().map(|source| (source.name, source.text)).collect();
        let mut imports = Imports::default();
        // Each pending file has the number of its imports that were visited.
        let mut pending: Vec<(String, Parsed, usize)> = Vec::new();
        let mut root_imports = root.imports.iter();
        loop {
            let next = match pending.last_mut() {
                Some((_, parsed, visited)) => {
                    *visited += 1;
                    parsed.file.imports.get(*visited - 1)
                }
                None => root_imports.next(),
            };
            match next.cloned() {
                Some(path) if imports.exports.contains_key(&path) => {}
                Some(path) if pending.iter().any(|(open, ..)| *open == path) => {
                    return Err(invalid(format!("`{path}` imports itself, directly or through other files")));
                }
                Some(path) => {
                    let parsed = imports.open(&path, texts.get(path.as_str()).copied(), words_left)?;
                    pending.push((path, parsed, 0));
                }
                None => {
                    let Some((path, mut parsed, _)) = pending.pop() else { return Ok(imports) };
                    // Nothing uses the default values of an import, and the library searches an enum for each.
                    let File { messages, extensions, .. } = &mut parsed.file;
                    visit_fields(messages, extensions, &mut |field| field.default_value = None);
                    imports.add(&path, parsed).map_err(|error| in_import(&path, &error))?;
                }
            }
        }
    }

    fn open(&mut self, path: &str, reference: Option<&str>, words_left: &mut usize) -> Result<Parsed> {
        // Some clients register these too. The JSON mapping depends on their exact fields.
        if let Some(file) = builtin::well_known(path) {
            self.facts.well_known_files.insert(path.to_owned());
            return Ok(Parsed { file, is_descriptor: true, locations: Vec::new() });
        }
        let built_in = builtin::source(path);
        let text = reference.or(built_in.as_deref()).ok_or_else(|| {
            invalid(format!(
                "the import `{path}` is not among the references; register it, and add a reference with that name"
            ))
        })?;
        let mut parsed = source::parse(text, words_left).map_err(|error| in_import(path, &error))?;
        // Counted now, because a chain of imports holds all of its files in memory.
        parsed.file.visit_options(&mut |_, name, _| self.count(name))?;
        Ok(parsed)
    }

    fn count(&mut self, name: &str) -> Result<()> {
        self.declaration_count += 1;
        self.longest_name_bytes = self.longest_name_bytes.max(name.len());
        if self.declaration_count > DECLARATIONS_MAX {
            return Err(invalid(format!(
                "the schema and its references have more than {DECLARATIONS_MAX} declarations and imports"
            )));
        }
        // Any field may resolve to the longest name, however short its own text is.
        if self.declaration_count * self.longest_name_bytes > NAMES_BYTES_MAX {
            let longest = self.longest_name_bytes;
            return Err(invalid(format!(
                "with a full name of {longest} bytes, a schema and its references may have only {} declarations and \
                 imports; shorten the name",
                NAMES_BYTES_MAX / longest
            )));
        }
        Ok(())
    }

    /// Returns the file with full type names.
    pub(super) fn link(mut self, mut parsed: Parsed) -> Result<(File, DescriptorPool, Model)> {
        parsed.file.visit_options(&mut |_, name, _| self.count(name))?;
        let File { imports, public_imports, weak_imports, .. } = parsed.file.clone();
        let mut options = self.add("", parsed)?.into_iter();
        let root = self.pool.get_file_by_name("").expect("the file was just added");
        let resolved = File::decode(&root.encode_to_vec()[..]).map_err(|error| invalid(error.to_string()))?;
        let mut file = File { imports, public_imports, weak_imports, ..resolved };
        visit_fields(&mut file.messages, &mut [], &mut similar_names::remove_suffix);
        file.visit_options(&mut |_, _, bytes| {
            *bytes = options.next().unwrap_or_default();
            Ok(())
        })?;
        let model = Model::new(&root, &self.facts)?;
        name_first_aliases(&mut file, &model);
        Ok((file, self.pool, model))
    }

    /// Returns the file's options, which the library does not get: it panics on some and refuses valid ones.
    fn add(&mut self, path: &str, Parsed { mut file, locations, .. }: Parsed) -> Result<Vec<Vec<u8>>> {
        self.note_map_entries(file.package(), &file.messages);
        let mut options = Vec::new();
        file.visit_options(&mut |target, name, bytes| {
            let taken = take(bytes);
            if target == Target::Enum && descriptor::allows_alias(&taken) {
                *bytes = prost_types::EnumOptions { allow_alias: Some(true), ..Default::default() }.encode_to_vec();
            } else if let (Target::Field, Some(is_packed)) = (target, descriptor::packed(&taken)) {
                self.facts.packed.insert(name.to_owned(), is_packed);
            }
            options.push(taken);
            Ok(())
        })?;
        let is_proto3 = file.is_proto3();
        similar_names::add_suffixes(&mut file.messages, is_proto3)?;

        // The library follows public imports only one step, or else in exponential time. It gets a flat list.
        let (mut visible, mut exports) = (BTreeSet::new(), BTreeSet::new());
        for (index, import) in (0..).zip(&file.imports) {
            let reached = self.exports.get(import).into_iter().flatten().chain([import]);
            if file.public_imports.binary_search(&index).is_ok() {
                exports.extend(reached.clone().cloned());
            }
            for path in reached.cloned().collect::<Vec<_>>() {
                self.count(&path)?;
                visible.insert(path);
            }
        }
        self.exports.insert(path.to_owned(), exports);
        let (name, imports) = (Some(path.to_owned()), visible.into_iter().collect());
        let file = File { name, imports, public_imports: Vec::new(), weak_imports: Vec::new(), ..file };
        self.pool
            .decode_file_descriptor_proto(&file.encode_to_vec()[..])
            .map_err(|error| located(&error, &locations))?;
        Ok(options)
    }

    fn note_map_entries(&mut self, scope: &str, messages: &[Message]) {
        for message in messages {
            let name = join(scope, message.name());
            self.note_map_entries(&name, &message.messages);
            if message.is_map_entry() {
                self.facts.map_entries.insert(name);
            }
        }
    }
}

fn visit_fields(messages: &mut [Message], extensions: &mut [Field], visit: &mut impl FnMut(&mut Field)) {
    extensions.iter_mut().for_each(&mut *visit);
    for message in messages {
        message.fields.iter_mut().for_each(&mut *visit);
        visit_fields(&mut message.messages, &mut message.extensions, visit);
    }
}

/// In generated code, `protoc` names a default value by the first of its aliases.
fn name_first_aliases(file: &mut File, model: &Model) {
    let enums: BTreeMap<&str, _> = model.enums.iter().map(|declared| (declared.name.as_str(), declared)).collect();
    visit_fields(&mut file.messages, &mut file.extensions, &mut |field| {
        if let Some(declared) = enums.get(field.type_name().trim_start_matches('.'))
            && let Some(number) = declared.numbers.get(field.default_value())
        {
            field.default_value = declared.symbols.get(number).cloned();
        }
    });
}

fn located(error: &DescriptorError, locations: &[Location]) -> Error {
    let message = excerpt(&error.to_string());
    let path = error.path().unwrap_or_default();
    let enclosing = locations.iter().filter(|location| !location.path.is_empty() && path.starts_with(&location.path));
    match enclosing.max_by_key(|location| location.path.len()).map(|location| &location.span[..]) {
        Some([line, column, ..]) => invalid(format!("line {}, column {}: {message}", line + 1, column + 1)),
        _ => invalid(message),
    }
}

fn in_import(path: &str, error: &Error) -> Error {
    invalid(format!("in the reference `{path}`: {error}"))
}

/// Each takes several kilobytes while it is linked.
const DECLARATIONS_MAX: usize = 50_000;
/// Of the declarations times the longest name. Linking copies each full name several times.
const NAMES_BYTES_MAX: usize = 8 << 20;
