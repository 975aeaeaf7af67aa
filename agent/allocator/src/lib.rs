//! Returns the allocator's free memory to the system, through [`release_free_memory`].
//!
//! On its own, glibc returns only the free memory at the end of each of its heaps. It keeps the gaps between the blocks
//! that are in use, so a process stays as large as each of its heaps has ever been.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "no crate offers this function without `unsafe`")]
// SAFETY: The signature is that of malloc_trim(3). It takes no pointer, and any thread may call it at any time.
unsafe extern "C" {
    safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
}

/// Returns all free pages to the system, locking one heap at a time. Does nothing unless the C library is glibc.
pub fn release_free_memory() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    malloc_trim(0);
}

#[cfg(all(test, target_os = "linux", target_env = "gnu"))]
mod tests {
    fn private_mib() -> usize {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find(|line| line.starts_with("RssAnon:"));
        let kib = line.unwrap().split_whitespace().nth(1).unwrap();
        kib.parse::<usize>().unwrap() / 1024
    }

    #[test]
    fn gaps_between_blocks_in_use_are_released() {
        let mut blocks: Vec<_> = (0..1024).map(|_| Some(vec![1_u8; 64 * 1024])).collect();
        for group in blocks.chunks_mut(16) {
            group[..15].fill(None);
        }
        let before = private_mib();
        super::release_free_memory();
        let after = private_mib();
        assert!(after + 50 < before, "{before} MiB, and then {after} MiB");
        assert!(blocks.iter().flatten().flatten().all(|byte| *byte == 1));
    }
}
