//! Refuses published ports that the agent itself listens on.
