//! Converts the arguments of the public classes. Built-in types take a fast path; others go through
//! [`host_call`].

use std::path::PathBuf;

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::{PyOverflowError, PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyByteArray, PyBytes, PyInt, PyList, PyString, PyTuple};

use crate::host_call;

/// An unsigned integer: an `int`, or any object with `__index__`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Int(pub(crate) u64);

/// A duration in milliseconds: an [`Int`], or a `timedelta`, which is rounded up.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Millis(pub(crate) u64);

impl From<Int> for u64 {
    fn from(int: Int) -> Self {
        int.0
    }
}

impl<'a, 'py> FromPyObject<'a, 'py> for Int {
    type Error = PyErr;

    fn extract(value: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        integer(&value).map(Self)
    }
}

impl<'a, 'py> FromPyObject<'a, 'py> for Millis {
    type Error = PyErr;

    fn extract(value: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        milliseconds(&value).map(Self)
    }
}

// Arguments with a default use these functions instead of the wrapper types, because `help()` shows
// a default only if it is a literal.

/// Converts an argument to an unsigned integer, as [`Int`] does.
#[inline]
pub(crate) fn integer<T: TryFrom<u64>>(value: &Bound<'_, PyAny>) -> PyResult<T> {
    if value.is_exact_instance_of::<PyInt>() {
        return narrow(value.extract()?);
    }
    narrow(host_call::apply("operator", "index", value)?.extract()?)
}

/// Converts an argument to milliseconds, as [`Millis`] does.
#[inline]
pub(crate) fn milliseconds(value: &Bound<'_, PyAny>) -> PyResult<u64> {
    timedelta_us(value)?.map_or_else(|| integer(value), |us| Ok(us.div_ceil(1_000) as u64))
}

/// Converts a duration in seconds: an [`Int`], or a `timedelta` of whole seconds.
pub(crate) fn seconds(value: &Bound<'_, PyAny>) -> PyResult<u32> {
    match timedelta_us(value)? {
        None => integer(value),
        Some(us) if us % 1_000_000 == 0 => narrow((us / 1_000_000) as u64),
        Some(_) => Err(PyValueError::new_err("the duration must be a whole number of seconds")),
    }
}

fn narrow<T: TryFrom<u64>>(number: u64) -> PyResult<T> {
    let bits = size_of::<T>() * 8;
    T::try_from(number)
        .map_err(|_| PyOverflowError::new_err(format!("{number} does not fit into {bits} bits")))
}

/// Returns the microseconds of a `timedelta`, or `None` for another type.
#[inline]
fn timedelta_us(value: &Bound<'_, PyAny>) -> PyResult<Option<u128>> {
    if value.is_exact_instance_of::<PyInt>() {
        return Ok(None);
    }
    let py = value.py();
    let timedelta = py.import("datetime")?.getattr("timedelta")?;
    if !value.is_instance(&timedelta)? {
        return Ok(None);
    }
    let floordiv = py.import("operator")?.getattr("floordiv")?;
    let us: i128 =
        host_call::call(&floordiv, &[value, &timedelta.getattr("resolution")?])?.extract()?;
    u128::try_from(us).map(Some).map_err(|_| PyValueError::new_err("a duration can't be negative"))
}

/// Converts a `str`, `bytes` or path object to an absolute path, since the program may change its
/// working directory.
pub(crate) fn absolute_path(value: &Bound<'_, PyAny>) -> PyResult<PathBuf> {
    let path: PathBuf = host_call::apply("os", "fsdecode", value)?.extract()?;
    std::path::absolute(path).map_err(|error| PyValueError::new_err(format!("folder: {error}")))
}

/// Returns a `memoryview` of a buffer. `expected` describes the required type in the error message.
fn memory_view<'py>(buffer: &Bound<'py, PyAny>, expected: &str) -> PyResult<Bound<'py, PyAny>> {
    match host_call::apply("builtins", "memoryview", buffer) {
        Err(error) if error.is_instance_of::<PyTypeError>(buffer.py()) => {
            Err(PyTypeError::new_err(format!("{expected}, not {}", buffer.get_type().name()?)))
        }
        view => view,
    }
}

/// Returns the bytes of any buffer. `check_len` can reject the buffer before it is copied.
pub(crate) fn entry_data(
    data: &Bound<'_, PyAny>,
    check_len: impl FnOnce(usize) -> PyResult<()>,
) -> PyResult<PyBackedBytes> {
    if let Ok(bytes) = data.cast::<PyBytes>() {
        check_len(bytes.as_bytes().len())?;
        return Ok(bytes.clone().into());
    }
    if let Ok(array) = data.cast::<PyByteArray>() {
        check_len(array.len())?;
        return Ok(array.clone().into());
    }
    let view = memory_view(data, "an entry's data must be bytes")?;
    check_len(view.getattr("nbytes")?.extract()?)?;
    Ok(view.call_method0("tobytes")?.cast_into::<PyBytes>()?.into())
}

/// Calls `visit` for each item of an iterable.
pub(crate) fn for_each<'py>(
    items: &Bound<'py, PyAny>,
    mut visit: impl FnMut(Bound<'py, PyAny>) -> PyResult<()>,
) -> PyResult<()> {
    if items.is_exact_instance_of::<PyList>() || items.is_exact_instance_of::<PyTuple>() {
        return items.try_iter()?.try_for_each(|item| visit(item?));
    }
    host_call::iterate(items)?.try_for_each(|item| visit(item?))
}

/// Returns the items of a two-element sequence, or `None` for any other value.
pub(crate) fn pair<'py>(value: &Bound<'py, PyAny>) -> PyResult<Option<[Bound<'py, PyAny>; 2]>> {
    if let Ok(tuple) = value.cast::<PyTuple>() {
        return Ok(tuple.extract().ok().map(|(first, second)| [first, second]));
    }
    if let Ok(list) = value.cast_exact::<PyList>() {
        return pair(&list.to_tuple());
    }
    // SAFETY: the GIL is held, and the pointer is valid.
    let is_sequence = unsafe { pyo3::ffi::PySequence_Check(value.as_ptr()) } == 1;
    if !is_sequence || value.is_instance_of::<PyString>() || value.is_instance_of::<PyBytes>() {
        return Ok(None);
    }
    let items: Vec<_> = host_call::iterate(value)?.take(3).collect::<PyResult<_>>()?;
    Ok(items.try_into().ok())
}

/// Reads lease handles from a buffer of native 64-bit integers, or from their bytes.
pub(crate) fn handles(buffer: &Bound<'_, PyAny>) -> PyResult<Vec<u64>> {
    const EXPECTED: &str =
        "handles must be a buffer of 64-bit integers, such as array('Q', handles)";
    if let Ok(bytes) = buffer.cast::<PyBytes>() {
        return unpack_handles(bytes.as_bytes());
    }
    if let Ok(words) = PyBuffer::<u64>::get(buffer)
        && matches!(words.format().to_bytes(), b"Q" | b"L")
    {
        return words.to_vec(buffer.py());
    }
    // The slow path, for buffers that are empty, unaligned, signed, or created by ctypes.
    let view = memory_view(buffer, EXPECTED)?;
    let format: String = view.getattr("format")?.extract()?;
    let native_order = if cfg!(target_endian = "little") { '<' } else { '>' };
    let item_type = format.trim_start_matches(['@', '=', native_order]);
    match (item_type, view.getattr("itemsize")?.extract::<usize>()?) {
        ("B" | "b" | "c", 1) | ("Q" | "q" | "L" | "l", 8) => {
            unpack_handles(view.call_method0("tobytes")?.cast::<PyBytes>()?.as_bytes())
        }
        _ => Err(PyTypeError::new_err(format!("{EXPECTED}, not a buffer of format {format:?}"))),
    }
}

fn unpack_handles(bytes: &[u8]) -> PyResult<Vec<u64>> {
    let (words, []) = bytes.as_chunks::<8>() else {
        return Err(PyValueError::new_err(format!(
            "a buffer of handles needs 8 bytes per handle, but {} is not a multiple of 8",
            bytes.len()
        )));
    };
    Ok(words.iter().map(|word| u64::from_ne_bytes(*word)).collect())
}
