//! JSON schemas that can't be derived: of types that are a number or a text in JSON, and of those
//! that Python never reads.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

macro_rules! json_type {
    ($json:literal: $($rust:ty),+) => {$(
        impl JsonSchema for $rust {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                $json.into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!({ "type": $json })
            }
        }
    )+};
}

json_type!("integer": crate::time::UnixMs);
json_type!("string": crate::access::grant::Grant, crate::record::Value, crate::selector::Selector);
json_type!("object": crate::desired::DesiredState, crate::service::ServiceStep);
