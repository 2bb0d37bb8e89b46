//! Project names in responses.
//!
//! A field of the type [`Qualified`] holds `PROJECT..NAME`. A caller within that project gets
//! `NAME`, and never sees the list items of other projects. No other text is changed.
//!
//! The types guide the rewriting, but it works on the response's JSON: the leader may run another
//! release, whose response lacks fields or has new ones.

use std::ops::Deref;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use zlayer_core::access::scope::Scope;
use zlayer_scheduler::verdict::{ClusterHealth, Finding};

/// The qualified name of a service, job, replica or application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Qualified<T = String>(pub T);

impl<T> Deref for Qualified<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

#[cfg(feature = "schema")]
impl<T> schemars::JsonSchema for Qualified<T> {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Qualified".into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({"type": "string", "x-qualified": true})
    }
}

/// A pointer to the [`Localize::localize`] function of a response type.
pub(crate) type Localizer = fn(&mut Value, &Scope) -> bool;

/// A response, or a part of one, that a caller within a project may get. An empty `impl` says that
/// it has no qualified names.
pub(crate) trait Localize {
    /// Make the names in the JSON of this type local. Return false if the value belongs to another
    /// project.
    fn localize(_json: &mut Value, _scope: &Scope) -> bool {
        true
    }
}

/// Implement [`Localize`] for a struct, given the fields that contain names. `..field` is a field
/// with `#[serde(flatten)]`.
macro_rules! localize_fields {
    ($type:ty { $(..$flattened:ident $(,)?)? $($field:ident),* }) => {
        impl $crate::answers::names::Localize for $type {
            fn localize(json: &mut serde_json::Value, scope: &zlayer_core::access::scope::Scope) -> bool {
                use $crate::answers::names::field_localizer;
                let mut is_visible = true;
                $(is_visible &= const { field_localizer(|parent: &Self| &parent.$flattened) }(json, scope);)?
                $(if let Some(field) = json.get_mut(stringify!($field)) {
                    is_visible &= const { field_localizer(|parent: &Self| &parent.$field) }(field, scope);
                })*
                is_visible
            }
        }
    };
}

pub(super) use localize_fields;

/// Return the localizer for the type of the field that an accessor returns.
pub(super) const fn field_localizer<Parent, Field: Localize>(
    _: fn(&Parent) -> &Field,
) -> Localizer {
    Field::localize
}

impl<T> Localize for Qualified<T> {
    fn localize(json: &mut Value, scope: &Scope) -> bool {
        let Value::String(name) = json else { return true };
        let is_visible = scope.contains(name);
        *name = scope.name(name).to_owned();
        is_visible
    }
}

impl<T: Localize> Localize for Option<T> {
    fn localize(json: &mut Value, scope: &Scope) -> bool {
        json.is_null() || T::localize(json, scope)
    }
}

impl<T: Localize> Localize for Vec<T> {
    fn localize(json: &mut Value, scope: &Scope) -> bool {
        retain_visible(json, scope, T::localize);
        true
    }
}

/// Localize the items of a list, and remove those of other projects.
fn retain_visible(json: &mut Value, scope: &Scope, localize_item: Localizer) {
    if let Value::Array(items) = json {
        items.retain_mut(|item| localize_item(item, scope));
    }
}

localize_fields!(ClusterHealth { findings });

impl Localize for Finding {
    /// A finding with an id is about a node or a server, whose name belongs to no project.
    fn localize(json: &mut Value, scope: &Scope) -> bool {
        !json["id"].is_null()
            || json.get_mut("name").is_none_or(|name| <Qualified>::localize(name, scope))
    }
}
