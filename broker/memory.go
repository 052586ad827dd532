package broker

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/internal/concurrency/peak"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/security"
)

// quotaID identifies a limit on memory that clients hold for a long time. Waiting for such memory is pointless, so a
// charge above the limit fails instead.
type quotaID int

const (
	delayedRequests quotaID = iota
	clientSessions          // fetch and share sessions
	followerSessions

	numQuotas
)

// memoryPools divides the server's share of node.memory.bytes. Kafka limits only the raw bytes of queued requests. Here
// each kind of memory that a client can make the broker hold has a limit:
//
//	memory                        accounted in          at the limit
//	request frames                pools (classes.go)    the reader waits
//	decoded requests              pools (classes.go)    the reader waits
//	delayed requests              quotas                fetches do not wait for records
//	fetch and share sessions      quotas                the client gets no session
//	unsent responses              response_memory.go    responses shrink, then the reader waits
//	groups, transactional ids,    state_limits.go       new ones are rejected
//	producer ids
//
// Except for responses, usage is tracked per principal (account), so that one principal cannot starve the others. The
// sweeper closes a connection that stalls while it holds memory for which others wait (blocksOthers).
type memoryPools struct {
	pools        [numPools]fairshare.Pool
	quotas       [numQuotas]fairshare.Quota
	responses    responseMemory
	groups       stateLimit
	transactions stateLimit
	producers    fairshare.Ceiling
	producerPeak peak.Recent[int64] // the size falls sharply whenever the logs pack their producers, which would hide a rejection
	maxCost      int64              // of one request; see requestCost
	largestCost  peak.Recent[int64]
	patterns     sync.Mutex    // held while a request has a compiled regular expression
	storeLookups chan struct{} // has an element for each concurrent lookup; see offsetListing.start

	mu       sync.Mutex
	accounts map[security.Principal]*account
}

// account tracks the memory that one principal holds.
type account struct {
	pools  [numPools]fairshare.Holder
	quotas [numQuotas]fairshare.Holder
	// responseBytes is the size of recent large responses to small requests, by API key. It predicts the cost of the next one.
	responseBytes [maxAPIKey + 1]atomic.Int32
	connections   atomic.Int32
}

func (m *memoryPools) init(s *Server, budget resources.Memory) {
	for id := range numPools {
		m.pools[id].Limit = id.limit(budget, s.limits.queuedRequestBytes)
	}
	for id := range m.quotas {
		m.quotas[id].Limit = budget.ClientState()
	}
	m.responses.clients = responsePool{limit: budget.ClientResponses(), maxSpans: maxClientSpans}
	m.responses.replicas = responsePool{limit: budget.ReplicaResponses(), maxSpans: maxReplicaSpans}
	m.initStateLimits(s, budget.ClientState())
	m.storeLookups = make(chan struct{}, budget.Handlers()/lookupCost)
	m.maxCost = budget.RequestCost()
	m.accounts = map[security.Principal]*account{}
}

// connMemory is the memory accounting state of one connection.
type connMemory struct {
	account      atomic.Pointer[account]
	principal    *security.Principal // owner of account; reader only
	backlog      int                 // queued requests at the reader's last check; reader only
	handlerBytes int64               // what the latest request took from a handler pool; reader only
	leases       atomic.Int32        // requests that hold memory of a handler pool until their response is sent
	received     monotime.Atomic     // last progress of a frame that is waiting for its client; 0 if there is none
	doubled      monotime.Atomic     // likewise, when the received part of that frame last doubled
}

// accountOf returns the account of the connection's current principal. Only the reader may call it.
func (m *memoryPools) accountOf(c *conn) *account {
	if c.memory.principal != c.principal {
		c.memory.closeAccount()
		m.mu.Lock()
		a := m.accounts[*c.principal]
		if a == nil {
			a = &account{}
			m.accounts[*c.principal] = a
		}
		a.connections.Add(1)
		m.mu.Unlock()
		c.memory.principal = c.principal
		c.memory.account.Store(a)
	}
	return c.memory.account.Load()
}

func (c *connMemory) closeAccount() {
	if a := c.account.Load(); a != nil {
		a.connections.Add(-1)
	}
}

func (m *memoryPools) lease(c *conn, id poolID, partial bool) fairshare.Lease {
	return m.pools[id].Lease(&m.accountOf(c).pools[id], partial)
}

func (m *memoryPools) charge(c *conn, id quotaID) fairshare.Charge {
	return m.quotas[id].Charge(&m.accountOf(c).quotas[id])
}

// sweepAccounts removes unused accounts, and lets the predictions of response sizes decay.
func (m *memoryPools) sweepAccounts() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for principal, a := range m.accounts {
		if a.unused() {
			delete(m.accounts, principal)
		}
		for key := range a.responseBytes {
			if n := a.responseBytes[key].Load(); n > 0 {
				a.responseBytes[key].CompareAndSwap(n, n/16*15)
			}
		}
	}
}

func (a *account) unused() bool {
	held := int64(a.connections.Load())
	for i := range a.pools {
		held += a.pools[i].Bytes()
	}
	for i := range a.quotas {
		held += a.quotas[i].Bytes()
	}
	return held == 0
}

// blocksOthers reports whether a connection has stalled while it holds memory that other requests are waiting for.
func (m *memoryPools) blocksOthers(c *conn, now monotime.Instant) bool {
	stalled := func(since monotime.Instant) bool { return since != 0 && now.Sub(since) > congestedStall }
	doubled := c.memory.doubled.Load()
	slow := doubled != 0 && now.Sub(doubled) > frameStall // a large frame could otherwise keep its memory for hours
	if (slow || stalled(c.memory.received.Load())) && m.pools[c.framePool()].Congested() {
		return true
	}
	return c.memory.leases.Load() > 0 && stalled(c.sendingSince.Load()) && m.handlersWait()
}

// frameBytes returns the memory of authenticated clients' frames.
func (m *memoryPools) frameBytes() (n int64) {
	for id := range unauthenticatedFrames {
		n += m.pools[id].Used()
	}
	return n
}

// handlersWait reports whether any request is waiting for admission.
func (m *memoryPools) handlersWait() bool {
	for id := writeHandlers; id < numPools; id++ {
		if m.pools[id].Waiters() > 0 {
			return true
		}
	}
	return false
}

// maxNameBytes is the longest client-supplied name that a connection stores without charging for it. No topic name is
// longer.
const maxNameBytes = 255

func truncateName(name string) string { return strings.Clone(name[:min(len(name), maxNameBytes)]) }
