// Package state is the state and the rules of the built-in schema registry, which is compatible with Confluent's. It does no I/O.
//
// An Image is the immutable state that results from replaying the topic _schemas. A View answers one caller's queries on an image, and turns
// changes into records. Package store keeps a broker's image current and appends those records, provided that the log still ends where the
// image does. Package rest serves the HTTP API, and package formats parses and compares schemas.
//
// Read image.go and index.go first, then replay.go and register.go. access.go follows aliases, references and contexts.
// admin/registry/docs/format/README.md describes the records.
package state
