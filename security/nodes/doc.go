// Package nodes lets the nodes of a cluster know one another: all have the same secret, and prove it without sending it. A connection to
// a cluster listener is also encrypted. What is proved is bound to the connection, so somebody in the middle can't pass the proof on.
//
// controller/quorum uses Gate for the cluster listener: it adds certificates and a Policy to Channel.
// peer and broker use Caller and Called for connections to the brokers' listener.
//
// Read secret.go for the file, proof.go for the messages, channel.go for the encrypted connection, then gate.go.
package nodes
