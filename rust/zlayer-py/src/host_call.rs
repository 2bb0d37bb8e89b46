//! All calls from this crate into Python code. Such calls are needed to handle arguments such as
//! generators and exception classes.
//!
//! Python code can release the GIL. If the interpreter exits meanwhile, CPython before 3.14 ends a
//! daemon thread with `pthread_exit` when the thread asks for the GIL again. Unwinding through Rust
//! frames would abort the process, so the thread is parked instead, as newer versions of CPython do
//! themselves.

use std::hint::black_box;

use pyo3::exceptions::PyStopIteration;
use pyo3::ffi::{PyObject, PyObject_CallObject};
use pyo3::prelude::*;
use pyo3::types::PyTuple;

type Call = unsafe extern "C" fn(*mut PyObject, *mut PyObject) -> *mut PyObject;
type UnwindingCall = unsafe extern "C-unwind" fn(*mut PyObject, *mut PyObject) -> *mut PyObject;

/// Parks the thread forever when dropped.
struct ParkOnUnwind;

impl Drop for ParkOnUnwind {
    fn drop(&mut self) {
        loop {
            std::thread::park();
        }
    }
}

/// Calls a Python function or class.
pub(crate) fn call<'py>(
    function: &Bound<'py, PyAny>,
    arguments: &[&Bound<'py, PyAny>],
) -> PyResult<Bound<'py, PyAny>> {
    let py = function.py();
    let arguments = PyTuple::new(py, arguments.iter().copied())?;
    // SAFETY: the two ABIs differ only in that `C-unwind` permits unwinding, which
    // `PyObject_CallObject` can do. `black_box` keeps the optimiser from applying PyO3's
    // declaration, which rules unwinding out.
    let call_object =
        black_box(unsafe { std::mem::transmute::<Call, UnwindingCall>(PyObject_CallObject) });
    let guard = ParkOnUnwind;
    // SAFETY: the GIL is held, both pointers are valid, and the second one is a tuple.
    let result = unsafe { call_object(function.as_ptr(), arguments.as_ptr()) };
    std::mem::forget(guard);
    // SAFETY: the result is a new reference, or null with an exception set.
    unsafe { Bound::from_owned_ptr_or_err(py, result) }
}

/// Calls a function of the standard library with one argument.
pub(crate) fn apply<'py>(
    module: &str,
    function: &str,
    argument: &Bound<'py, PyAny>,
) -> PyResult<Bound<'py, PyAny>> {
    call(&argument.py().import(module)?.getattr(function)?, &[argument])
}

/// Iterates over any Python iterable.
pub(crate) fn iterate<'py>(
    iterable: &Bound<'py, PyAny>,
) -> PyResult<impl Iterator<Item = PyResult<Bound<'py, PyAny>>> + use<'py>> {
    let py = iterable.py();
    let iterator = apply("builtins", "iter", iterable)?;
    let next = py.import("builtins")?.getattr("next")?;
    Ok(std::iter::from_fn(move || match call(&next, &[&iterator]) {
        Err(error) if error.is_instance_of::<PyStopIteration>(py) => None,
        item => Some(item),
    }))
}
