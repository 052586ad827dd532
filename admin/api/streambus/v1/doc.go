// Package streambusv1 has the messages and services of the admin API, version 1, with client and server stubs. All other Go files here are
// generated from the .proto files by `make proto`, and never edited. The messages do nothing; package admin/rpc implements the services.
// docs/api.md shows how to call them from Go. Read topics.proto first.
package streambusv1
