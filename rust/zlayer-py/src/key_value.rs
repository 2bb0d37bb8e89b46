//! Creates instances of `KeyValue`, the frozen dataclass in `model/values.py`.
//!
//! Its `__init__` calls `object.__setattr__` for each field, which would take most of a listing's
//! time. This module does the same without the interpreter.

use pyo3::ffi;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyFloat, PyList, PyString, PyTuple, PyType};
use zlayer_client::client::ValueView;
use zlayer_core::record::ValueRecord;
use zlayer_core::state::ExpiryTime;
use zlayer_core::time::UnixMs;
use zlayer_requests::StoredValue;

static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();

/// The fields of a `KeyValue`.
pub(crate) struct Fields<'a> {
    /// UTF-8, which Python checks anyway.
    key: &'a [u8],
    value: &'a [u8],
    revision: u64,
    created_revision: u64,
    expires_ms: Option<UnixMs>,
}

impl<'a> From<&'a StoredValue> for Fields<'a> {
    fn from(stored: &'a StoredValue) -> Self {
        let &StoredValue { ref key, ref value, revision, created_revision, expires_ms } = stored;
        Self { key: key.as_bytes(), value: &value.0, revision, created_revision, expires_ms }
    }
}

impl<'a> From<(&'a ValueRecord, ExpiryTime)> for Fields<'a> {
    fn from((record, time): (&'a ValueRecord, ExpiryTime)) -> Self {
        Self {
            key: record.key_bytes(),
            value: record.value(),
            revision: record.revision(),
            created_revision: record.created_revision(),
            expires_ms: time.expires_ms(record),
        }
    }
}

impl<'a> From<ValueView<'a>> for Fields<'a> {
    fn from(
        ValueView { key, value, revision, created_revision, expires_ms }: ValueView<'a>,
    ) -> Self {
        let expires_ms = (expires_ms != 0).then_some(UnixMs(expires_ms));
        Self { key, value, revision, created_revision, expires_ms }
    }
}

/// Convert a time to Unix seconds.
pub(crate) fn unix_seconds(time: UnixMs) -> f64 {
    time.0 as f64 / 1_000.0
}

/// Create a list of `KeyValue`.
pub(crate) fn key_values<'a, 'py>(
    py: Python<'py>,
    values: impl IntoIterator<Item = impl Into<Fields<'a>>>,
) -> PyResult<Bound<'py, PyList>> {
    let list = PyList::empty(py);
    for fields in values {
        list.append(key_value(py, fields)?)?;
    }
    Ok(list)
}

/// Create a `KeyValue`.
pub(crate) fn key_value<'a>(
    py: Python<'_>,
    fields: impl Into<Fields<'a>>,
) -> PyResult<Bound<'_, PyAny>> {
    keyed_value(py, fields).map(|(_, instance)| instance)
}

/// Create a `KeyValue`, and return its key too.
pub(crate) fn keyed_value<'a>(
    py: Python<'_>,
    fields: impl Into<Fields<'a>>,
) -> PyResult<(Bound<'_, PyAny>, Bound<'_, PyAny>)> {
    let Fields { key, value, revision, created_revision, expires_ms } = fields.into();
    let key = PyString::from_bytes(py, key)?.into_any();
    let instance = new_instance(CLASS.import(py, "zlayer_native.model.values", "KeyValue")?)?;
    // Without an expiry, the class's default applies.
    let expiry = expires_ms
        .map(|at| (intern!(py, "expires_at"), PyFloat::new(py, unix_seconds(at)).into_any()));
    let fields = [
        (intern!(py, "key"), key.clone()),
        (intern!(py, "value"), PyBytes::new(py, value).into_any()),
        (intern!(py, "revision"), revision.into_pyobject(py)?.into_any()),
        (intern!(py, "created_revision"), created_revision.into_pyobject(py)?.into_any()),
    ];
    for (name, field) in fields.into_iter().chain(expiry) {
        // SAFETY: the GIL is held, and all three pointers are to live objects.
        if unsafe { ffi::PyObject_GenericSetAttr(instance.as_ptr(), name.as_ptr(), field.as_ptr()) }
            < 0
        {
            return Err(PyErr::fetch(py));
        }
    }
    // Text, bytes and numbers can't form a cycle. The collector would otherwise scan a long listing
    // several times while it is built; CPython treats tuples of such objects the same way.
    // SAFETY: the GIL is held, and the instances of a Python class with a `__dict__` support the
    // collector. Their deallocation accepts an untracked instance.
    unsafe { ffi::PyObject_GC_UnTrack(instance.as_ptr().cast()) };
    Ok((key, instance))
}

/// Do what `class.__new__(class)` does.
fn new_instance<'py>(class: &Bound<'py, PyType>) -> PyResult<Bound<'py, PyAny>> {
    let py = class.py();
    let no_arguments = PyTuple::empty(py);
    // SAFETY: the GIL is held. The slot `Py_tp_new` has the type `newfunc`, and a Python class
    // inherits it from `object`. It returns a new reference, or null with an exception set.
    unsafe {
        let slot = ffi::PyType_GetSlot(class.as_type_ptr(), ffi::Py_tp_new);
        let new = std::mem::transmute::<*mut std::ffi::c_void, ffi::newfunc>(slot);
        let instance = new(class.as_type_ptr(), no_arguments.as_ptr(), std::ptr::null_mut());
        Bound::from_owned_ptr_or_err(py, instance)
    }
}
