// Package docs contains the manual, starting at README.md. Its tests check the manual's length and links, and verify the tests, files,
// functions and messages that it cites against the source. The package has no code.
package docs
