// Package nodes authenticates the nodes of a cluster to each other with a shared secret, which is never transmitted. Connections to the
// cluster listener are also encrypted. Channel binding prevents an intermediary from relaying a proof.
//
// controller/quorum uses Gate for the cluster listener: it adds certificates and a Policy to Channel. interbroker and broker use Caller and
// Called for the inter-broker listener.
//
// Read secret.go for the file, proof.go for the messages, channel.go for the encrypted connection, then gate.go.
package nodes
