package node

import (
	"github.com/streambus/streambus/node/internal/auth/keyrefresh"
	"github.com/streambus/streambus/security/jwks"
)

func (e *listenerSecurity) keyRefresher(n *Node) *keyrefresh.Refresher {
	return &keyrefresh.Refresher{NodeID: n.settings.nodeID, Quorum: n.quorum, Peers: n.peers, Issuers: func() ([]*jwks.Issuer, bool) {
		if !n.isReady() { // listeners are still being opened
			return nil, false
		}
		issuers := e.saslBuilder.Keys()
		if e.tools != nil && e.tools.listenerSecurity.saslBuilder != nil {
			issuers = append(issuers, e.tools.listenerSecurity.saslBuilder.Keys()...)
		}
		return issuers, true
	}}
}
