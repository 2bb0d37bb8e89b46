#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use serde_json::{Value, json};
use zlayer_core::access::scope::Scope;

use super::*;

/// Return a request of the project `red` as the leader gets it, and the leader's answer as the
/// caller gets it.
fn in_red(request: Value, mut response: Value) -> (Value, Value) {
    let scope = Scope::new(Some("red"));
    let mut request: AdminRequest = serde_json::from_value(request).unwrap();
    request.in_project().apply("red").unwrap()(&mut response, &scope);
    (serde_json::to_value(request).unwrap(), response)
}

#[test]
fn names_become_local_and_texts_stay_as_they_are() {
    let service = |name: &str| {
        json!({
            "name": name,
            "replicas": [{"name": format!("{name}.0"), "detail": "red..web"}],
            "former": [{"name": format!("{name}.1"), "node_name": "red..web"}],
            "versions": [{"note": {"message": "ship red..main"}}],
            "spec": {"name": "red..web"},
        })
    };
    let request = |name: &str| json!({"service": {"name": name, "why": false}});
    assert_eq!(in_red(request("web"), service("red..web")), (request("red..web"), service("web")));
}

#[test]
fn a_project_cannot_ask_for_the_lists_of_others() {
    for kind in ["services", "jobs"] {
        let (sent, _) = in_red(json!({kind: {"after": "", "project": "*", "limit": 0}}), json!({}));
        assert_eq!(sent, json!({kind: {"after": "red..", "project": "red", "limit": 0}}));
    }
    let mut load = AdminRequest::ClusterLoad {};
    assert!(load.in_project().apply("red").is_err());
}

#[test]
fn watches_and_artifact_lists_hide_other_projects() {
    let after = json!({"table": 0, "change": 0, "begin": 0});
    let changes = ["blue..web", "red..web", "web"].map(|name| json!({"service": name}));
    let (_, seen) = in_red(
        json!({"service_watch": {"after": after, "names": []}}),
        json!({"changes": changes}),
    );
    assert_eq!(seen, json!({"changes": [{"service": "web"}]}));
    let items = json!([{"services": ["blue..a", "red..b"]}, {"services": ["c"]}]);
    let (_, seen) = in_red(json!({"artifacts": {}}), json!({"items": items}));
    assert_eq!(seen, json!({"items": [{"services": ["b"]}]}));
}

#[test]
fn node_names_are_never_localized() {
    let findings = |name| json!([{"id": 7, "name": "red..a"}, {"id": null, "name": name}]);
    let (_, seen) = in_red(json!({"health": {}}), json!({"findings": findings("red..a")}));
    assert_eq!(seen, json!({"findings": findings("a")}));
}

#[test]
fn a_list_from_the_leader_loses_the_items_of_other_projects() {
    let items = ["blue..web", "red..web", "web"].map(|name| json!({"name": name}));
    let (_, seen) = in_red(json!({"services": {"after": "", "limit": 0}}), json!({"items": items}));
    assert_eq!(seen, json!({"items": [{"name": "web"}]}));
}

#[test]
fn an_older_leader_is_refused_with_the_level_that_the_request_needs() {
    let needed = |request: AdminRequest, level| {
        serde_json::to_value(request.too_new_for(level)).unwrap()["needed"].clone()
    };
    assert_eq!(needed(AdminRequest::CheckDrain { node_id: 1 }, 9), 10);
    // This leader knows the request, so one of its fields must be new.
    assert_eq!(needed(AdminRequest::Jobs(JobsQuery::default()), 9), 10);
}

/// Return one minimal document for each `Qualified` field that a schema has, with `name` in that
/// field.
#[cfg(feature = "schema")]
fn documents_with_name(schema: &Value, definitions: &Value, name: &str) -> Vec<Value> {
    let within = |part: &Value| documents_with_name(part, definitions, name);
    if schema["x-qualified"] == true {
        return vec![json!(name)];
    }
    let mut documents = Vec::new();
    if let Some(reference) = schema["$ref"].as_str() {
        documents.extend(within(&definitions[reference.trim_start_matches("#/$defs/")]));
    }
    for key in ["anyOf", "oneOf", "allOf"] {
        documents.extend(schema[key].as_array().into_iter().flatten().flat_map(within));
    }
    if let Some(items) = schema.get("items") {
        documents.extend(within(items).into_iter().map(|item| json!([item])));
    }
    if let Some(values) = schema.get("additionalProperties") {
        documents.extend(within(values).into_iter().map(|value| json!({"key": value})));
    }
    for (key, field) in schema["properties"].as_object().into_iter().flatten() {
        documents.extend(within(field).into_iter().map(|value| json!({key: value})));
    }
    documents
}

/// Fails for a `Qualified` field that is missing from a `localize_fields!` on the way to it.
#[cfg(feature = "schema")]
#[test]
fn every_qualified_field_of_a_response_is_localized() {
    let mut generator =
        schemars::generate::SchemaSettings::draft2020_12().for_serialize().into_generator();
    let mut checked = 0;
    for response in RESPONSE_TYPES {
        let Some(localize) = response.localizer else { continue };
        let schema = (response.schema)(&mut generator).to_value();
        let definitions = Value::Object(generator.definitions().clone());
        let mut documents = documents_with_name(&schema, &definitions, "red..web");
        for document in &mut documents {
            localize(document, &Scope::new(Some("red")));
        }
        assert_eq!(
            documents,
            documents_with_name(&schema, &definitions, "web"),
            "{}",
            response.request
        );
        checked += documents.len();
    }
    assert!(checked >= 13, "only {checked} fields are marked as qualified");
}
