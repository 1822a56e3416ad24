//! What was released keeps working: interfaces and stored data.
