//! The macro that expands the declarations in `admin.rs`.

/// Declare the admin requests.
///
/// ```text
/// /// What the request does.
/// Variant(query: Payload) => fn handler -> Response,
///     route: Leader, effect: Read, limit: Short, since: 8, scope: Name(&mut query.name);
/// ```
///
/// A variant may have named fields in place of a payload. The first four keys are the fields of
/// `Policy`. `scope` says what a caller within a project may do: `Cluster` rejects the request,
/// `Shared` passes request and response unchanged, and any variant of `Narrowing` limits the
/// request to the project and localizes the names in the response.
///
/// The macro generates the enum `AdminRequest`, the trait `Handlers` with one method for each
/// request, and the table from which Python's overloads are generated.
macro_rules! admin_requests {
    (@scope $response:ty, Cluster) => { InProject::Rejected };
    (@scope $response:ty, Shared) => { InProject::Unchanged };
    (@scope $response:ty, $($narrowing:tt)+) => {
        InProject::Narrowed(Narrowing::$($narrowing)+, <$response as Localize>::localize)
    };

    (@localizer $response:ty, Cluster) => { None };
    (@localizer $response:ty, Shared) => { Some(|_, _| true) };
    (@localizer $response:ty, $narrowing:ident) => { Some(<$response as Localize>::localize) };

    ($(
        $(#[$doc:meta])*
        $variant:ident
        $(($argument:ident: $payload:ty))?
        $({ $($(#[$attribute:meta])* $field:ident: $field_type:ty),* $(,)? })?
        => fn $handler:ident -> $response:ty,
        route: $route:ident $(($target:expr))?,
        effect: $effect:ident,
        limit: $limit:ident,
        since: $since:literal,
        scope: $scope:ident $(($($narrowed:expr),+))?;
    )*) => {
        /// A request to `ServerNode::admin_request`. As JSON:
        /// `{"remove": {"id": 3}}`.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        #[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
        #[serde(rename_all = "snake_case", deny_unknown_fields)]
        pub enum AdminRequest {
            $(
                $(#[$doc])*
                $variant $(($payload))? $({ $($(#[$attribute])* $field: $field_type),* })?,
            )*
        }

        /// One handler for each request. A handler runs on the server that the request's route
        /// names.
        pub trait Handlers: Sync {
            $(
                /// Handle the request of the same name.
                fn $handler(
                    &self, $($argument: $payload)? $($($field: $field_type),*)?
                ) -> impl Future<Output = Handled<$response>> + Send;
            )*
        }

        #[allow(unused_variables, reason = "a declaration uses only some fields of its request")]
        impl AdminRequest {
            /// Return how the request is routed and retried.
            pub fn policy(&self) -> Policy {
                match self {
                    $(Self::$variant $(($argument))? $({ $($field),* })? => Policy {
                        route: Route::$route $(($target))?,
                        effect: Effect::$effect,
                        limit: TimeLimit::$limit,
                        since: $since,
                    },)*
                }
            }

            /// Return what happens to the request when its caller is within a project.
            pub fn in_project(&mut self) -> InProject<'_> {
                match self {
                    $(Self::$variant $(($argument))? $({ $($field),* })? => {
                        admin_requests!(@scope $response, $scope $(($($narrowed),+))?)
                    })*
                }
            }

            /// Call the request's handler.
            ///
            /// # Errors
            /// The handler's error.
            pub async fn dispatch(
                self,
                handlers: &impl Handlers,
            ) -> Result<AdminResponse, AdminError> {
                match self {
                    $(Self::$variant $(($argument))? $({ $($field),* })? => {
                        Ok(handlers.$handler($($argument)? $($($field),*)?).await?.untyped())
                    })*
                }
            }
        }

        /// The response type of each request.
        #[cfg(feature = "schema")]
        pub const RESPONSE_TYPES: &[ResponseType] = &[
            $(ResponseType {
                request: stringify!($variant),
                schema: schemars::SchemaGenerator::subschema_for::<$response>,
                localizer: admin_requests!(@localizer $response, $scope),
            },)*
        ];
    };
}

pub(super) use admin_requests;
