//! Runs a test over both transports concurrently, so that a test that mostly waits does not take
//! twice as long.

use std::cell::Cell;

use zlayer_client::session::Transport;

thread_local! {
    static TRANSPORT: Cell<Transport> = const { Cell::new(Transport::Grpc) };
}

/// The transport of the workers that this test dials.
pub(crate) fn current() -> Transport {
    TRANSPORT.get()
}

/// Run a test once for each transport, each on a thread of that name and with a server of its own.
pub(crate) fn run_over_both<F: Future<Output = ()>>(test: fn() -> F) {
    std::thread::scope(|scope| {
        for transport in [Transport::Compact, Transport::Grpc] {
            let thread = std::thread::Builder::new().name(format!("over {transport:?}"));
            let running = thread.spawn_scoped(scope, move || {
                TRANSPORT.set(transport);
                let mut runtime = tokio::runtime::Builder::new_multi_thread();
                runtime.worker_threads(1).enable_all().build().unwrap().block_on(test());
            });
            running.unwrap();
        }
    });
}

/// Define a test for each listed function, which runs it over both transports. The compiler reports
/// an unlisted function as dead code.
macro_rules! over_both {
    ($($test:ident),+ $(,)?) => {
        mod over_both {
            $(
                #[test]
                fn $test() {
                    crate::transports::run_over_both(super::$test);
                }
            )+
        }
    };
}

pub(crate) use over_both;
