//! The shortcut that a blocking `get` or `get_many` tries before the ordinary call, in
//! `library/blocking/values.py`.

use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDict, PyList, PyString, PyTuple};
use zlayer_client::client::{DirectReads as Reads, EncodedValues};
use zlayer_core::names::keys::is_key_text;
use zlayer_core::state::{KEY_BYTES_MAX, READ_KEYS_MAX};

use crate::key_value::{key_value, keyed_value};
use crate::owner_process::OwnerProcess;

/// Tries reads on an idle direct connection. A method returns `NotImplemented` if the ordinary call
/// is needed, also for any argument that the ordinary call would convert or refuse.
#[pyclass(frozen, module = "zlayer_native._native")]
pub(crate) struct DirectReads {
    pub(crate) owner: OwnerProcess,
    pub(crate) reads: Reads,
    /// `threading.get_ident()` of the event loop's thread, which may make no blocking call.
    pub(crate) loop_thread: libc::pthread_t,
}

#[pymethods]
impl DirectReads {
    fn get<'py>(
        &self,
        key: &Bound<'py, PyAny>,
        stale: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = key.py();
        match self.read(valid_key(key), stale, Reads::get) {
            Some(Some(stored)) => key_value(py, &stored),
            Some(None) => Ok(py.None().into_bound(py)),
            None => Ok(py.NotImplemented().into_bound(py)),
        }
    }

    fn get_many<'py>(
        &self,
        keys: &Bound<'py, PyAny>,
        stale: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = keys.py();
        let found = self.read(valid_keys(keys), stale, Reads::get_many);
        let Some(values) = found.as_ref().and_then(EncodedValues::views) else {
            return Ok(py.NotImplemented().into_bound(py));
        };
        let entries = PyDict::new(py);
        for value in values {
            let (key, entry) = keyed_value(py, value)?;
            entries.set_item(key, entry)?;
        }
        Ok(entries.into_any())
    }
}

impl DirectReads {
    /// Run `read` with the GIL released, if the arguments are valid and this thread may call.
    fn read<Keys: Send, T: Send>(
        &self,
        keys: Option<Keys>,
        stale: &Bound<'_, PyAny>,
        read: fn(&Reads, Keys, bool) -> Option<T>,
    ) -> Option<T> {
        // SAFETY: `pthread_self` has no preconditions.
        if !self.owner.is_current() || unsafe { libc::pthread_self() } == self.loop_thread {
            return None;
        }
        let (keys, is_stale) = (keys?, stale.cast_exact::<PyBool>().ok()?.is_true());
        stale.py().detach(|| read(&self.reads, keys, is_stale))
    }
}

fn valid_key(key: &Bound<'_, PyAny>) -> Option<String> {
    let text = key.cast_exact::<PyString>().ok()?;
    // The length comes first, because text outside ASCII is copied.
    let text =
        text.len().is_ok_and(|length| length <= KEY_BYTES_MAX).then(|| text.to_str())?.ok()?;
    (text.len() <= KEY_BYTES_MAX && is_key_text(text)).then(|| text.to_owned())
}

/// Convert a list or a tuple. Other iterables can't be read twice.
fn valid_keys(keys: &Bound<'_, PyAny>) -> Option<Vec<String>> {
    let is_sequence =
        keys.is_exact_instance_of::<PyList>() || keys.is_exact_instance_of::<PyTuple>();
    if !is_sequence || keys.len().ok()? > READ_KEYS_MAX {
        return None;
    }
    keys.try_iter().ok()?.map(|key| valid_key(&key.ok()?)).collect()
}
