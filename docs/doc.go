// Package docs contains the manual, starting at README.md. Its tests check the manual's links, and verify the tests, files,
// functions and API versions that it cites against the source. The package has no code.
package docs
