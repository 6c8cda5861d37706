//! The calls of Iceberg's REST catalog, for one table.

use std::fmt;
use std::str::FromStr;

use http::StatusCode;
use serde_json::{Value, json};
use url::Url;

use crate::manifest::DAY;
use crate::properties::{CREDENTIALS, Properties};
use crate::transport::{Login, Transport};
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
        let response = self.transport.send(self.table_url(), None).await?;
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
        Ok(Some(Table { metadata, config }))
    }

    /// Creates the namespace and the table unless they exist. The table is partitioned by the day of `time_column`.
    pub async fn create(&self, schema: &Value, time_column: &str) -> Result<(), Error> {
        let namespace = below(&self.namespaces, &[&self.namespace]);
        if self.transport.send(namespace.clone(), None).await?.status == StatusCode::NOT_FOUND {
            let request = json!({ "namespace": self.name.namespace, "properties": {} });
            self.add(self.namespaces.clone(), &request, "create the namespace").await?;
        }
        let column = schema["fields"].as_array().into_iter().flatten().find(|field| field["name"] == time_column);
        let day = column
            .map(|column| json!({ "source-id": column["id"], "field-id": 1000, "name": DAY, "transform": "day" }));
        let request = json!({
            "name": self.name.name,
            "schema": schema,
            "partition-spec": { "spec-id": 0, "fields": day.as_slice() },
            "stage-create": false,
            "properties": { "format-version": "2", "write.metadata.delete-after-commit.enabled": "true" },
        });
        self.add(below(&namespace, &["tables"]), &request, "create the table").await
    }

    /// Makes one attempt. Whatever it returns, only the next [`Catalog::load`] shows whether the commit took effect.
    pub async fn commit(&self, table: &Table, append: &Append, now_ms: i64) -> Result<(), Error> {
        let mut request = append.prepare(table, now_ms).await?;
        request["identifier"] = json!({ "namespace": self.name.namespace, "name": self.name.name });
        self.transport.send(self.table_url(), Some(&request)).await?.accepted("commit").map(drop)
    }

    async fn add(&self, collection: Url, request: &Value, what: &str) -> Result<(), Error> {
        let response = self.transport.send(collection, Some(request)).await?;
        if response.status == StatusCode::CONFLICT { Ok(()) } else { response.accepted(what).map(drop) }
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
