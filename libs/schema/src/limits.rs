//! The limits of docs/reference/schema-registry.md that hold for all formats.

/// Of the text of one schema.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// Of a schema with its direct and indirect references.
pub const SOURCE_BYTES_MAX: usize = 8 << 20;
/// Direct and indirect references of one schema.
pub const REFERENCES_MAX: usize = 1_000;
/// Levels of nesting in a schema's text, and in a record.
pub const DEPTH_MAX: usize = 100;
/// Differences that one comparison reports.
pub const INCOMPATIBILITIES_MAX: usize = 100;
