use super::{assert_fails, chain, json, parse_with, record, schema};

#[test]
fn the_text_keeps_everything_but_layout_and_comments() {
    let written = "\u{feff}/* licence */ { 'type': 'record', // note\r\n 'name': 'R', 'doc': 'a // \\' b', 'x': [1.50, 123456789012345678901],
        'fields': [ { 'type': 'int', 'name': 'f', 'default': 1 } ] }\n";
    let compact = "{'type':'record','name':'R','doc':'a // \\' b','x':[1.50,123456789012345678901],'fields':[{'type':'int','name':'f','default':1}]}";
    assert_eq!(schema(written).text(), json(compact));
}

#[test]
fn schemas_that_registries_hold_are_accepted() {
    for text in [
        "'string'",
        "{'type':'string','avro.java.string':'String'}",
        "{'type':'error','name':'Failed','fields':[]}",
        "{'type':'int','logicalType':7}",
        "{'type':'fixed','name':'F','namespace':null,'size':0,'aliases':['any text']}",
        &record("db-1.public.Größe", &["größe 'int'"]),
        &record("R", &["f 'string','default':null", "g ['null','string'],'default':''"]),
        &record("R", &["f {'type':'array','items':'R'},'default':[{'f':[]}]"]),
        &record("R", &[&format!("f {}", record("a.S", &["g ['null','R']"]))]),
    ] {
        let parsed = schema(text);
        assert_eq!(schema(&parsed.normalized_text()).identity(), parsed.identity(), "{text}");
    }
}

#[test]
fn an_invalid_schema_is_refused_with_its_field() {
    let fixed = "{'type':'fixed','name':'F','size':1}";
    for (text, expected) in [
        ("", "the schema is not JSON"),
        ("{\n'type' 'int'}", "line 2 column 8"),
        ("'int' /* open", "the schema is not JSON"),
        ("'\\ud800'", "not Unicode"),
        ("7", "a type is a name, an object or an array, not 7"),
        ("{'type':{'type':'int'}}", "needs a string as its 'type'"),
        ("{'type':'array'}", "an array needs 'items'"),
        ("['int',{'type':'int','logicalType':'date'}]", "a union contains int twice"),
        ("['int',['long']]", "cannot directly contain a union"),
        ("{'type':'fixed','name':'F','size':-1}", "the fixed F needs a number of bytes"),
        ("{'type':'enum','name':'E','symbols':['A','A']}", "has the symbol A twice"),
        ("{'type':'enum','name':'E','symbols':['a-b']}", "the symbol 'a-b' must start with a letter"),
        ("{'type':'enum','name':'E','symbols':['A'],'default':'B'}", "not one of its symbols"),
        ("{'type':'record','name':'R'}", "the record R needs an array"),
        (&record("int", &[]), "int is a primitive type"),
        (&record("1R", &[]), "the name '1R' must start"),
        (&record("a b.R", &[]), "the namespace 'a b'"),
        (&record("a.R", &["f 'Other'"]), "R.f: the type 'a.Other' is unknown"),
        (&record("R", &["f 'enum','symbols':[]"]), "R.f: the type enum must be an object of its own"),
        (&record("R", &["f 'int'", "f 'long'"]), "two fields named f"),
        (&record("R", &["f 'int','order':'up'"]), "R.f: 'order' must be"),
        (&record("R", &["f 'int','aliases':'g'"]), "R.f: 'aliases' must be an array of strings"),
        (&record("R", &[&format!("f {fixed}"), &format!("g {fixed}")]), "R.g: the type F is defined twice"),
    ] {
        assert_fails(parse_with(text, &[]), expected);
    }
}

#[test]
fn depth_and_expansion_are_bounded() {
    let nested = |depth: usize| format!("{}'int'{}", "{'type':'array','items':".repeat(depth), "}".repeat(depth));
    schema(&nested(100)).identity();
    assert_fails(parse_with(&nested(101), &[]), "nested more than 100 levels");
    assert_fails(parse_with(&nested(10_000), &[]), "nested more than 100 levels");
    assert_fails(parse_with(&record(&"n".repeat(1_001), &[]), &[]), "longer than 1000 bytes");
    let aliased =
        format!("{{'type':'fixed','size':1,'name':'{}.F','aliases':[{}'G']}}", "n".repeat(990), "'G',".repeat(20_000));
    assert_fails(parse_with(&aliased, &[]), "use shorter namespaces");
    let doubling = chain(&["v 'int','default':1"], &["a @,'default':{}", "b @,'default':{}"], 60);
    assert_fails(parse_with(&doubling, &[]), "the default expands too much");
}

#[test]
fn references_supply_named_types() {
    let address = record("a.Address", &["city 'string'"]);
    let [customer, shop] = ["a.Customer", "a.Shop"].map(|name| record(name, &[&format!("at {address}")]));
    let events = parse_with("['a.Customer','a.Shop']", &[&customer, &shop, &shop]).unwrap();
    assert_eq!(events.text(), json("['a.Customer','a.Shop']"));
    assert_eq!(events.to_json(b"\x02\x02x").unwrap(), json("{'a.Shop':{'at':{'city':'x'}}}"));

    let referring = parse_with(&record("a.Shop", &["at 'Address'"]), &[&address]).unwrap();
    assert_eq!(referring.incompatibilities(&parse_with(&shop, &[&address]).unwrap()), []);
    assert!(referring.normalized_text().contains("a.Address"));

    let other = record("a.Address", &["city 'int'"]);
    assert_fails(
        parse_with("'a.Shop'", &[&shop, &other]),
        "in the reference other: the type a.Address has a different",
    );
    assert_fails(parse_with("'a.Shop'", &[&customer]), "the type 'a.Shop' is unknown");
}

/// Registries store a digest of the identity, so the expected text here must never change.
#[test]
fn the_identity_is_the_same_for_the_texts_of_all_libraries() {
    let expected = "{'name':'a.R','type':'record','aliases':['a.P','a.Q'],'doc':'é','fields':[{'name':'s','type':'string'},\
        {'name':'d','type':'double','default':1e1},{'name':'n','type':['null','a.R']},\
        {'name':'m','type':{'type':'bytes','logicalType':'decimal','precision':4e0}}]}";
    for text in [
        "{'type':'record','name':'R','namespace':'a','doc':'é','fields':[{'name':'s','type':'string'},
         {'name':'d','type':'double','default':10.0},{'name':'n','type':['null','R']},
         {'name':'m','type':{'type':'bytes','logicalType':'decimal','precision':4,'scale':0}}],'aliases':['Q','P']}",
        "{'doc':'\\u00e9','name':'a.R','aliases':['a.P','a.Q'],'type':'record','__fastavro_parsed':true,'fields':[
         {'type':{'type':'string'},'name':'s','order':'ascending','aliases':[],'doc':null},
         {'default':10,'name':'d','type':'double'},{'name':'n','type':[{'type':'null'},'a.R']},
         {'name':'m','type':{'precision':4,'logicalType':'decimal','type':'bytes'}}]}",
    ] {
        assert_eq!(String::from_utf8(schema(text).identity()).unwrap(), json(expected));
    }
}

#[test]
fn any_change_of_meaning_changes_the_identity() {
    let fields = [
        "f 'long'",
        "g 'long'",
        "f ['long']",
        "f 'long','doc':'a'",
        "f 'long','doc':'b'",
        "f 'long','default':9007199254740992",
        "f 'long','default':9007199254740993",
        "f 'long','default':null",
        "f 'long','aliases':['e']",
        "f 'long','order':'ignore'",
        "f 'long','x':{'doc':''}",
        "f 'long','x':{}",
        "f {'type':'long','logicalType':'time-micros'}",
        "f {'type':'long','connect.name':'x'}",
        "f {'type':'fixed','size':1,'name':'F'}",
        "f {'type':'fixed','size':1,'name':'F','namespace':''}",
        "f {'type':'fixed','size':1,'name':'F','aliases':['G']}",
        "f {'type':'fixed','size':1,'name':'F','aliases':['.G']}",
    ];
    let schemas = fields.map(|field| schema(&record("a.R", &[field])));
    let identities: std::collections::HashSet<_> = schemas.iter().map(crate::Schema::identity).collect();
    assert_eq!(identities.len(), fields.len());
    assert!(schemas.iter().all(|one| schema(&one.normalized_text()).identity() == one.identity()));
}
