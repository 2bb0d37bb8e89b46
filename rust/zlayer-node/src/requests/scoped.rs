//! Limits an admin request to a project, and names things in its answer as that project does.
//!
//! The server that the caller talks to does both. Between servers, requests and answers have qualified names in every release,
//! so it does not matter which one the leader runs. Only fields that are declared here are changed, and never a text.

use serde_json::Value;
use zlayer_core::access::scope::Scope;
use zlayer_core::command::Refusal;
use zlayer_core::names::qualified::qualify;
use zlayer_scheduler::scheduling::ApplicationRequest;

use super::{AdminRequest, ApplicationQuery};

/// Where an answer has qualified names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Names {
    /// Nowhere.
    None,
    /// At these paths. `*` stands for each item of a list.
    At(&'static [&'static str]),
    /// In the findings of a verdict on the cluster, beside the names of nodes.
    Findings,
    /// In the changes of a watch, which may be of any project.
    Changes,
    /// In the users of artifacts, which may be of any project.
    ArtifactUsers,
}

impl AdminRequest {
    /// Limit the request to a scope, and return where its answer will have names.
    ///
    /// # Errors
    /// The scope is a project, and the request is about the whole cluster.
    pub(crate) fn limit(&mut self, scope: &Scope) -> Result<Names, Refusal> {
        let Some(project) = scope.project() else { return Ok(Names::None) };
        let only = Some(project.to_owned());
        // There is no `_` here: each new request has to say what its scope is.
        Ok(match self {
            Self::ChangeService(request) => {
                request.name = scope.qualify(&request.name);
                Names::At(&["name"])
            }
            Self::Service(query) => {
                query.name = scope.qualify(&query.name);
                Names::At(&["name", "replicas/*/name", "former/*/name"])
            }
            Self::Job(query) => {
                query.name = scope.qualify(&query.name);
                Names::At(&["name"])
            }
            Self::ChangeApplication(ApplicationRequest { name, .. })
            | Self::Application(ApplicationQuery { name }) => {
                *name = scope.qualify(name);
                Names::At(&["name"])
            }
            Self::Applications(query) => {
                query.project = only;
                Names::At(&["items/*/name"])
            }
            Self::Sources(query) => {
                query.project = only;
                Names::None
            }
            Self::ReadLogs(query) => {
                query.service = scope.qualify(&query.service);
                Names::None
            }
            Self::Services(query) => {
                (query.after, query.project) = (qualify(project, &query.after), only);
                Names::At(&["items/*/name"])
            }
            Self::Jobs(query) => {
                (query.after, query.project) = (qualify(project, &query.after), only);
                Names::At(&["items/*/name"])
            }
            Self::Queue(query) => {
                query.project = only;
                Names::None
            }
            Self::Usage(query) => {
                query.project = only;
                Names::None
            }
            Self::Health { project } => {
                *project = only;
                Names::Findings
            }
            Self::ServiceWatch(query) => {
                query.names = query.names.iter().map(|name| scope.qualify(name)).collect();
                query.project = only;
                Names::Changes
            }
            Self::NodeReplicas(query) => {
                query.project = only;
                Names::At(&["items/*/service"])
            }
            Self::Artifacts {} => Names::ArtifactUsers,
            // They name no work. Whose an artifact is, only the control state knows: `server::within` asks it.
            Self::Barrier {}
            | Self::ReplicaCounts {}
            | Self::Observed { .. }
            | Self::OpenStream(_)
            | Self::Artifact(_) => Names::None,
            Self::Form { .. }
            | Self::Add(_)
            | Self::Promote { .. }
            | Self::Remove { .. }
            | Self::Move(_)
            | Self::Transfer { .. }
            | Self::Members {}
            | Self::RenewLocks { .. }
            | Self::ServiceNews(_)
            | Self::SelectedNews(_)
            | Self::KeepCode(_)
            | Self::TakeCode { .. }
            | Self::Clock {}
            | Self::ProbeSession { .. }
            | Self::Volumes(_)
            | Self::PreviewDrain(_)
            | Self::Snapshot { .. } => {
                let why = format!("this request is about the whole cluster, not about {project}");
                return Err(Refusal::Invalid { field: "project".into(), why });
            }
        })
    }
}

impl Names {
    /// Leave out of an answer what is outside the scope, and make the names of the rest local.
    pub(crate) fn word(self, scope: &Scope, answer: &mut Value) {
        let is_own = |name: &Value| name.as_str().is_some_and(|name| scope.contains(name));
        match self {
            Self::None => {}
            Self::At(paths) => {
                for path in paths {
                    make_local(scope, answer, path);
                }
            }
            Self::Findings => {
                let findings = list(answer, "findings").into_iter().flatten();
                for finding in findings.filter(|finding| finding["id"].is_null()) {
                    make_local(scope, finding, "name");
                }
            }
            Self::Changes => {
                let Some(changes) = list(answer, "changes") else { return };
                changes.retain(|change| is_own(&change["service"]));
                make_local(scope, answer, "changes/*/service");
            }
            Self::ArtifactUsers => {
                let Some(items) = list(answer, "items") else { return };
                items.retain_mut(|item| {
                    list(item, "services").is_some_and(|users| {
                        users.retain(is_own);
                        !users.is_empty()
                    })
                });
                make_local(scope, answer, "items/*/services/*");
            }
        }
    }
}

fn list<'a>(object: &'a mut Value, key: &str) -> Option<&'a mut Vec<Value>> {
    object.get_mut(key)?.as_array_mut()
}

/// Make the names at a path local.
fn make_local(scope: &Scope, value: &mut Value, path: &str) {
    match (path.split_once('/').unwrap_or((path, "")), value) {
        (("", _), Value::String(name)) => *name = scope.name(name).to_owned(),
        (("*", rest), Value::Array(items)) => {
            for item in items {
                make_local(scope, item, rest);
            }
        }
        ((key, rest), Value::Object(fields)) => {
            if let Some(field) = fields.get_mut(key) {
                make_local(scope, field, rest);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use serde_json::json;

    use super::*;

    /// Return a request of the project `red` as the leader gets it, and the leader's answer as the caller gets it.
    fn in_red(request: Value, mut answer: Value) -> (Value, Value) {
        let scope = Scope::of(Some("red"));
        let mut request: AdminRequest = serde_json::from_value(request).unwrap();
        request.limit(&scope).unwrap().word(&scope, &mut answer);
        (serde_json::to_value(request).unwrap(), answer)
    }

    #[test]
    fn names_become_local_and_texts_stay_as_they_are() {
        let service = |own: &str| {
            json!({
                "name": own,
                "replicas": [{"name": format!("{own}.0"), "detail": "red..web"}],
                "former": [{"name": format!("{own}.1"), "node_name": "red..web"}],
                "versions": [{"note": {"message": "ship red..main"}}],
                "spec": {"name": "red..web"},
            })
        };
        let asked = |name: &str| json!({"service": {"name": name, "why": false}});
        assert_eq!(in_red(asked("web"), service("red..web")), (asked("red..web"), service("web")));
    }

    #[test]
    fn a_project_cannot_ask_for_the_lists_of_others() {
        for kind in ["services", "jobs"] {
            let (sent, _) =
                in_red(json!({kind: {"after": "", "project": "*", "limit": 0}}), json!({}));
            assert_eq!(sent, json!({kind: {"after": "red..", "project": "red", "limit": 0}}));
        }
        let mut news = AdminRequest::ServiceNews(super::super::TablePosition::default());
        assert!(news.limit(&Scope::of(Some("red"))).is_err());
        assert_eq!(news.limit(&Scope::All), Ok(Names::None));
    }

    #[test]
    fn shared_answers_lose_what_belongs_to_others() {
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
    fn the_name_of_a_node_is_no_qualified_name() {
        let findings = |own| json!([{"id": 7, "name": "red..a"}, {"id": null, "name": own}]);
        let (_, seen) = in_red(json!({"health": {}}), json!({"findings": findings("red..a")}));
        assert_eq!(seen, json!({"findings": findings("a")}));
    }
}
