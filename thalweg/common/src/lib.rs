//! Text, values, small files and the search of records, for every other part.

pub mod conditions;
pub mod file_argument;
pub mod format;
pub mod password_file;
pub mod pattern;
pub mod record_json;
pub mod record_schema;
pub mod redact;
pub mod schema_input;
pub mod search;
pub mod terminal;
pub mod text;
pub mod text_file;
pub mod time;
pub mod tls_error;
pub mod values;
