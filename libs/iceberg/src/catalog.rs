//! The calls of Iceberg's REST catalog, for one table.

use std::fmt;
use std::str::FromStr;

use http::StatusCode;
use serde_json::{Value, json};
use url::Url;
use uuid::Uuid;

use crate::files::check_location;
use crate::manifest::DAY;
use crate::properties::{CREDENTIALS, Properties};
use crate::transport::{Login, Response, Transport};
use crate::{Append, Error, Metadata};

pub struct Catalog {
    transport: Transport,
    name: TableName,
    /// The URL that lists the namespaces.
    namespaces: Url,
    /// The table's namespace in a path.
    namespace: String,
    of_catalog: Properties,
    of_user: Properties,
}

#[derive(Clone, Debug)]
pub struct TableName {
    namespace: Vec<String>,
    name: String,
}

/// A table as it was when it was loaded. Has no `Debug`, because it can hold credentials.
pub struct Table {
    pub metadata: Metadata,
    pub(crate) config: Properties,
    /// Why the catalog loaded it only without vended credentials.
    pub(crate) vending_refusal: Option<Error>,
}

pub struct NewTable<'a> {
    pub schema: &'a Value,
    /// The table is partitioned by the day of this column.
    pub time_column: Option<&'a str>,
    pub location: Option<&'a str>,
}

impl Catalog {
    pub async fn connect(
        url: &str,
        warehouse: Option<&str>,
        login: Option<Login>,
        of_user: Properties,
        name: TableName,
    ) -> Result<Catalog, Error> {
        let is_plain =
            |url: &Url| url.username().is_empty() && url.password().or(url.query()).or(url.fragment()).is_none();
        let url = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https") && is_plain(url));
        let form = "--catalog has the form https://HOST[:PORT][/PATH], without a login or parameters";
        let mut api = below(&url.ok_or_else(|| Error::Unusable(form.to_owned()))?, &["v1"]);
        let transport = Transport::new(&api, login, &of_user).map_err(Error::Unusable)?;
        let of_catalog = configuration(&transport, &api, warehouse).await?;
        // The catalog has escaped these two already.
        if let Some(prefix) = of_catalog.get("prefix") {
            let path = format!("{}/{}", api.path(), prefix.trim_matches('/'));
            api.set_path(&path);
        }
        let separator = of_catalog.get("namespace-separator").map_or("%1F", String::as_str);
        let separator: String = url::form_urlencoded::parse(separator.as_bytes()).map(|(text, _)| text).collect();
        let (namespaces, namespace) = (below(&api, &["namespaces"]), name.namespace.join(&separator));
        Ok(Catalog { transport, name, namespaces, namespace, of_catalog, of_user })
    }

    /// `None` if the table does not exist.
    pub async fn load(&self) -> Result<Option<Table>, Error> {
        let (response, vending_refusal) = self.transport.send_for_table(self.table_url(), None).await?;
        if response.status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let mut body = response.accepted("load the table")?;
        let metadata = Metadata::parse(body.get_mut("metadata").map(Value::take).unwrap_or_default())?;
        let folder = format!("{}/", metadata.location);
        let vended = body["storage-credentials"].as_array().into_iter().flatten().filter_map(|credential| {
            let prefix = credential["prefix"].as_str().filter(|prefix| folder.starts_with(prefix))?;
            Some((prefix.len(), &credential["config"]))
        });
        let mut config = self.of_catalog.clone();
        config.extend(texts(&body["config"]));
        config.extend(vended.max_by_key(|(length, _)| *length).into_iter().flat_map(|(_, config)| texts(config)));
        config.remove(CREDENTIALS);
        config.extend(self.of_user.clone());
        Ok(Some(Table { metadata, config, vending_refusal }))
    }

    /// Creates the namespace and the table unless they exist.
    pub async fn create(&self, table: &NewTable<'_>) -> Result<(), Error> {
        if let Some(location) = table.location {
            check_location(location)?;
        }

        let url = below(&self.namespaces, &[&self.namespace]);
        let mut namespace = self.transport.send(url.clone(), None).await?;
        if namespace.status == StatusCode::NOT_FOUND {
            let request = json!({ "namespace": self.name.namespace, "properties": {} });
            namespace = self.transport.send(self.namespaces.clone(), Some(&request)).await?;
            added(&namespace, "create the namespace")?;
        }

        let mut fields = table.schema["fields"].as_array().into_iter().flatten();
        let day = table
            .time_column
            .and_then(|name| fields.find(|field| field["name"] == name))
            .map(|column| json!({ "source-id": column["id"], "field-id": 1000, "name": DAY, "transform": "day" }));
        let mut request = json!({
            "name": self.name.name,
            "schema": table.schema,
            "partition-spec": { "spec-id": 0, "fields": day.as_slice() },
            "stage-create": false,
            "properties": { "format-version": "2", "write.metadata.delete-after-commit.enabled": "true" },
        });
        if let Some(location) = table.location {
            request["location"] = location.into();
        }
        let tables = below(&url, &["tables"]);
        let mut response = self.transport.send_for_table(tables.clone(), Some(&request)).await?.0;

        // Glue chooses no location, while other catalogs refuse any but their own.
        let properties = &namespace.body["properties"];
        let folder = properties["location"].as_str().or(properties["locationUri"].as_str());
        if response.status == StatusCode::BAD_REQUEST
            && let Some(folder) = folder.filter(|folder| !folder.is_empty() && table.location.is_none())
        {
            // A renamed table keeps its folder, and removing its orphan files would take those of another table there.
            let (folder, unique) = (folder.trim_end_matches('/'), Uuid::new_v4().simple());
            request["location"] = format!("{folder}/{}-{unique}", self.name.name).into();
            let located = self.transport.send_for_table(tables, Some(&request)).await?.0;
            if located.status != StatusCode::BAD_REQUEST {
                response = located;
            }
        }
        added(&response, "create the table").map_err(|error| match response.status.as_u16() {
            400 | 406 | 422 => Error::Unusable(format!(
                "{error}; --location sets the table's folder, and --unpartitioned leaves out day(timestamp)"
            )),
            _ => error,
        })
    }

    /// Makes one attempt. Whatever it returns, only the next [`Catalog::load`] shows whether the commit took effect.
    pub async fn commit(&self, table: &Table, append: &Append, now_ms: i64) -> Result<(), Error> {
        let mut request = append.prepare(table, now_ms).await?;
        request["identifier"] = json!({ "namespace": self.name.namespace, "name": self.name.name });
        self.transport.send(self.table_url(), Some(&request)).await?.accepted("commit").map(drop)
    }

    fn table_url(&self) -> Url {
        below(&self.namespaces, &[&self.namespace, "tables", &self.name.name])
    }
}

async fn configuration(transport: &Transport, api: &Url, warehouse: Option<&str>) -> Result<Properties, Error> {
    let mut url = below(api, &["config"]);
    if let Some(warehouse) = warehouse {
        url.query_pairs_mut().append_pair("warehouse", warehouse);
    }
    let asked = async {
        let body = transport.send(url.clone(), None).await?.accepted(&format!("serve {url}"))?;
        if !body["defaults"].is_object() && !body["overrides"].is_object() {
            return Err(Error::Unusable(format!("{url} does not answer like an Iceberg REST catalog")));
        }
        Ok(Properties::from_iter(texts(&body["defaults"]).chain(texts(&body["overrides"]))))
    };
    asked.await.map_err(|mut error| {
        let (Error::Unavailable(message) | Error::Unusable(message)) = &mut error;
        message.push_str("; check --catalog, which ends before /v1, and --warehouse");
        error
    })
}

/// What exists already counts as added.
fn added(response: &Response, what: &str) -> Result<(), Error> {
    if response.status.is_success() || response.status == StatusCode::CONFLICT {
        return Ok(());
    }
    Err(response.refusal(what))
}

fn below(url: &Url, segments: &[&str]) -> Url {
    let mut url = url.clone();
    url.path_segments_mut().expect("an HTTP URL has a path").pop_if_empty().extend(segments);
    url
}

fn texts(object: &Value) -> impl Iterator<Item = (String, String)> {
    object.as_object().into_iter().flatten().filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
}

impl FromStr for TableName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<TableName, &'static str> {
        let is_valid = !text.split('.').any(str::is_empty) && !text.contains(|c: char| c.is_control() || c == '/');
        let parts = text.rsplit_once('.').filter(|_| is_valid);
        let (namespace, name) = parts.ok_or("expected NAMESPACE.NAME, such as kafka.orders")?;
        Ok(TableName { namespace: namespace.split('.').map(str::to_owned).collect(), name: name.to_owned() })
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.namespace.join("."), self.name)
    }
}
