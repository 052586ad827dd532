// Package arch has the tests that enforce docs/ARCHITECTURE.md: import layers, pure packages, package comments, the API table, allowed
// dependencies, size limits, and that supported properties are read. It has no other code. Read layers_test.go first.
package arch
