//! Fuzzes decoders that receive untrusted input.
//!
//! Each test run tries the same few thousand mutated inputs, and all inputs in `tests/corpus`. With `SWARMER_FUZZ=600`,
//! each test tries random inputs for 600 seconds. An input that causes a panic is added to the corpus.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use crate::task::clock;

const INPUTS: u64 = 5_000;
/// The time limit for one input. An untrusted client must not be able to keep a node busy with a single input.
const SLOW: Duration = Duration::from_secs(5);
/// Values at which decoders go wrong; the last is 2^40, as postcard writes it.
const ODD: [&[u8]; 7] = [
    b"\0",
    b"\x7f",
    b"\x80",
    b"\xff",
    b"\xff\xff",
    b"\xff\xff\xff\xff",
    b"\x80\x80\x80\x80\x80\x20",
];

/// Fuzzes `decode`. `seeds` must contain a valid input of each kind.
pub fn run(target: &str, seeds: Vec<Vec<u8>>, decode: impl Fn(&[u8])) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/corpus");
    let directory = directory.join(target);
    let kept = fs::read_dir(&directory).into_iter().flatten();
    let kept = kept.map(|file| fs::read(file.unwrap().path()).unwrap());
    let corpus: Vec<Vec<u8>> = seeds.into_iter().chain(kept).collect();
    for input in &corpus {
        attempt(&directory, input, &decode);
    }
    let seconds = env::var("SWARMER_FUZZ").ok();
    let seconds = seconds.map(|text| text.parse().expect("SWARMER_FUZZ is a number of seconds"));
    let mut random = Random(seconds.map_or(1, |_| clock::unix_millis().0 | 1));
    let start = clock::now();
    let mut tried = 0;
    let goes_on = |tried| match seconds {
        Some(seconds) => start.elapsed() < Duration::from_secs(seconds),
        None => tried < INPUTS,
    };
    while goes_on(tried) {
        attempt(&directory, &damaged(&corpus, &mut random), &decode);
        tried += 1;
    }
    eprintln!("{target}: tried {tried} inputs");
}

fn attempt(directory: &PathBuf, input: &[u8], decode: &impl Fn(&[u8])) {
    let start = clock::now();
    let done = catch_unwind(AssertUnwindSafe(|| decode(input)));
    let took = start.elapsed();
    if done.is_ok() && took < SLOW {
        return;
    }
    let sum = input.iter().fold(7_u64, |sum, byte| {
        sum.wrapping_mul(31).wrapping_add(u64::from(*byte))
    });
    let file = directory.join(format!("{sum:016x}"));
    fs::create_dir_all(directory).unwrap();
    fs::write(&file, input).unwrap();
    eprintln!("kept {} ({took:?})", file.display());
    done.unwrap_or_else(|panic| resume_unwind(panic));
    panic!("it took {took:?}");
}

/// Returns a random input from the corpus, with a few mutations.
fn damaged(corpus: &[Vec<u8>], random: &mut Random) -> Vec<u8> {
    let mut input = random.pick(corpus).clone();
    for _ in 0..=random.below(4) {
        let one = random.below(input.len() + 1);
        let other = random.below(input.len() + 1);
        let range = one.min(other)..one.max(other).min(one.min(other) + 16);
        let new = match random.below(5) {
            0 => Vec::new(),
            1 => random.pick(&ODD).to_vec(),
            2 => vec![random.next().to_le_bytes()[0]],
            3 => input[range.clone()].repeat(random.below(20)),
            _ => {
                let other = random.pick(corpus);
                let from = random.below(other.len() + 1);
                other[from..].iter().take(32).copied().collect()
            }
        };
        input.splice(range, new);
    }
    input
}

/// Xorshift64*.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 8
    }

    fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.next()).unwrap() % end.max(1)
    }

    fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.below(from.len())]
    }
}
