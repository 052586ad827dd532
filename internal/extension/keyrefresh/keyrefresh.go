// Package keyrefresh has the messages of extension.RefreshKeys and extension.NodeKeys, by which an operator makes all nodes fetch the
// signing keys of their token issuers. It has no logic: node/internal/auth/keyrefresh serves them. Read keyrefresh.go.
package keyrefresh

// Request is sent to one broker.
type Request struct {
	// Local limits the refresh to that broker.
	Local bool `json:"local,omitempty"`
}

// Result has one entry for each node, ordered by id.
type Result struct {
	Nodes []Node `json:"nodes"`
}

// Node is the outcome at one node.
type Node struct {
	ID      int32    `json:"id"`
	Error   string   `json:"error,omitempty"` // why the node has not tried
	Issuers []Issuer `json:"issuers,omitempty"`
}

// Issuer is the outcome for one issuer or JWKS URL.
type Issuer struct {
	URL   string `json:"url"`
	Keys  int    `json:"keys"`            // that the node accepts now
	Error string `json:"error,omitempty"` // of the fetch
}
