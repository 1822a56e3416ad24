//! Every test file is part of a test program.
