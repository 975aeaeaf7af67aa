//! Virtual machines that boot the images. `make test-image` runs these tests.

mod image;
mod root_swap;
mod vagrant;
