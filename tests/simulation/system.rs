//! Replaces the clocks and the random numbers of the C library, for all dependencies at once.
//!
//! The linker prefers these functions to those of the C library. Other threads than the simulation's get the system's
//! answers, and so does code that calls the kernel itself, as `rustix` does.

#![expect(unsafe_code, reason = "it defines functions of the C library")]

use std::{
    cell::{Cell, RefCell},
    ffi::{c_int, c_uint, c_void},
    time::Duration,
};

use fencepost_testing::rng::Rng;

/// What the clocks of a machine show.
#[derive(Clone, Copy, Default)]
pub(crate) struct Clocks {
    pub(crate) monotonic: Duration,
    /// The wall clock when the monotonic clock was zero, since 1970.
    pub(crate) wall_at_boot: Duration,
}

thread_local! {
    static CLOCKS: Cell<Option<Clocks>> = const { Cell::new(None) };
    static RANDOM: RefCell<Option<Rng>> = const { RefCell::new(None) };
}

/// Must be called before this thread uses a hash map, which takes its keys from the system only once.
pub(crate) fn take_over(random: Rng) {
    RANDOM.set(Some(random));
    set_clocks(Clocks::default());
}

pub(crate) fn set_clocks(clocks: Clocks) {
    CLOCKS.set(Some(clocks));
}

pub(crate) fn clocks() -> Clocks {
    CLOCKS.get().expect("this thread runs the simulation")
}

/// # Safety
///
/// `time` must be valid for a write.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> c_int {
    let Some(clocks) = CLOCKS.get() else {
        // SAFETY: the system call has the same contract.
        return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) }
            .try_into()
            .unwrap();
    };
    let now = match clock {
        libc::CLOCK_REALTIME => clocks.wall_at_boot + clocks.monotonic,
        _ => clocks.monotonic,
    };
    // SAFETY: the caller guarantees it.
    unsafe {
        (*time).tv_sec = now.as_secs().try_into().unwrap();
        (*time).tv_nsec = now.subsec_nanos().into();
    }
    0
}

/// # Safety
///
/// `buffer` must be valid for writes of `length` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, flags: c_uint) -> isize {
    RANDOM.with_borrow_mut(|random| {
        let Some(random) = random else {
            // SAFETY: the system call has the same contract.
            return unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) }
                .try_into()
                .unwrap();
        };
        for offset in 0..length {
            // SAFETY: the caller guarantees it.
            unsafe { buffer.cast::<u8>().add(offset).write(random.byte()) };
        }
        length.cast_signed()
    })
}
