// Package evolutiontest holds the seeded test of schema changes, which needs both the translator and a real schema registry. It has no
// production code, and its tests play the committer and the store. Read sequences_test.go first; model_test.go generates the changes, and
// formats_test.go writes them as Avro, Protobuf and JSON Schema.
package evolutiontest
