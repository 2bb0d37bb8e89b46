//! A TCP proxy that can stall silently: no bytes pass then, and no connection is closed.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::spawn;

pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    is_cut: Mutex<bool>,
    /// Signals a change of the cut. Each dial during a cut leaves a waiting thread, and polling by
    /// all of them would overload a busy machine.
    changed: Condvar,
    is_over: AtomicBool,
    /// Number of chunks of data received from the target.
    answers: AtomicUsize,
}

impl Proxy {
    /// Start a proxy in front of an address.
    pub(crate) fn new(to: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::new(State::default());
        let shared = Arc::clone(&state);
        spawn(move || {
            for from in listener.incoming() {
                if shared.is_over.load(Ordering::Acquire) {
                    return;
                }
                let (Ok(from), state) = (from, Arc::clone(&shared)) else { return };
                spawn(move || {
                    state.wait();
                    let Ok(to) = TcpStream::connect(to) else { return };
                    let (from_too, to_too) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                    let other = Arc::clone(&state);
                    spawn(move || other.pass(from_too, to_too, || {}));
                    state.pass(to, from, || {
                        state.answers.fetch_add(1, Ordering::AcqRel);
                    });
                });
            }
        });
        Self { address, state }
    }

    /// Return the number of chunks of data received from the target. Each response has at least
    /// one.
    pub(crate) fn answers(&self) -> usize {
        self.state.answers.load(Ordering::Acquire)
    }

    pub(crate) fn is_cut(&self) -> bool {
        *self.state.is_cut.lock().unwrap()
    }

    pub(crate) fn cut(&self, is_cut: bool) {
        *self.state.is_cut.lock().unwrap() = is_cut;
        self.state.changed.notify_all();
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.state.is_over.store(true, Ordering::Release);
        self.cut(false);
        // Wakes the listener up; it may be gone.
        let _ = TcpStream::connect(self.address);
    }
}

impl State {
    fn wait(&self) {
        drop(self.changed.wait_while(self.is_cut.lock().unwrap(), |is_cut| *is_cut).unwrap());
    }

    fn pass(&self, mut from: TcpStream, mut to: TcpStream, note: impl Fn()) {
        let mut buffer = [0; 16 * 1024];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            self.wait();
            note();
            if to.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        // Either may be closed already.
        let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
    }
}
