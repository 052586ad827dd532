// Package certs builds a listener's TLS configuration from Kafka's ssl.* properties, with key stores in JKS, PKCS12 or PEM, from files or
// inline. It reloads changed files, and provides both the server configuration and the client configuration for inter-broker connections.
//
// It opens no connections; package security maps certificates to principals. Package node opens a TLS for each such listener, and package
// broker gets each connection's configuration from it. Read tls.go first, then store.go, which detects the formats.
package certs
