// Package doctor diagnoses why a client cannot use a cluster. It resolves and connects to each bootstrap address, identifies the endpoint
// (a broker, TLS, SASL, HTTP, a proxy without a backend), and then connects to every advertised address.
//
// It sends one Kafka request at a time over its own connections, because a client library would hide which connection failed at which step.
// It never modifies a cluster, uses only the given credentials, and works on unhealthy clusters.
//
// probe*.go use the network and record observations in the structs of observations.go; judge*.go turn those into findings. Read
// observations.go, then run.go.
package doctor
