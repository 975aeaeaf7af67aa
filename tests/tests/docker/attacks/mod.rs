//! What containers can do to their node and to the cluster.

mod containers;
