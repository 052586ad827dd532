// Package plans records which of the console's plans have been applied, so that a repeated confirmation has no effect. It knows nothing of
// their content, which the browser holds. Package admin/ui drives it.
//
// The node that issued a plan's ID keeps its entry in memory (ledger.go), and the other nodes call that node (remote.go). An entry that was
// evicted, whose claim has expired, or whose node is unreachable or has restarted, is Unknown and never Open.
package plans

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"sync"
	"time"
)

// State is the progress of a plan.
type State string

// The states of an entry.
const (
	Unknown State = ""        // possibly applied; Entry.Result is the last that was saved
	Open    State = "open"    // not applied, or interrupted at Entry.Result
	Claimed State = "claimed" // the caller is applying it
	Busy    State = "busy"    // another request is
	Applied State = "applied"
)

const (
	// lease is how long a claim lasts without a renewal. It ends the claims of a node that has failed.
	lease = 30 * time.Second
	// maxBytes limits the entries of all users. Beyond it, the user with the largest share loses entries.
	maxBytes       = 16 << 20
	maxResultBytes = 1 << 20
	entryBytes     = 1 << 10 // charged for an entry without its result
)

// Entry is the state of one plan.
type Entry struct {
	ID     string `json:"id"`
	User   string `json:"user"`
	Digest string `json:"digest"` // of the submitted plan; other content under the same ID is Unknown
	Epoch  int    `json:"epoch"`  // counts the claims, and fences an earlier one; only the holder learns it
	State  State  `json:"state"`
	Result []byte `json:"result"` // the outcome, or a checkpoint

	updated time.Time
}

// Ledger holds the entries of one node.
type Ledger struct {
	node  int32
	nodes *http.Client

	mu      sync.Mutex
	entries map[string]*Entry
	users   map[string]*account
	bytes   int
}

// account is one user's share of the ledger.
type account struct {
	queue []*Entry // in the order of eviction
	bytes int
}

// New returns an empty ledger. nodes reaches the ledgers of other nodes at http://node-ID, and may be nil.
func New(node int32, nodes *http.Client) *Ledger {
	return &Ledger{node: node, nodes: nodes, entries: map[string]*Entry{}, users: map[string]*account{}}
}

// Issue returns the ID of a new, open plan.
func (l *Ledger) Issue(user string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := &Entry{ID: fmt.Sprintf("%d.%s", l.node, rand.Text()), User: user, State: Open}
	if l.users[user] == nil {
		l.users[user] = &account{}
	}
	l.entries[e.ID] = e
	l.users[user].queue = append(l.users[user].queue, e)
	l.charge(user, entryBytes)
	return e.ID
}

// charge adds to a user's bytes, and evicts entries until the ledger is within its limit.
func (l *Ledger) charge(user string, bytes int) {
	l.users[user].bytes += bytes
	l.bytes += bytes
	for l.bytes > maxBytes {
		largest := &account{}
		for _, a := range l.users {
			if a.bytes > largest.bytes {
				largest = a
			}
		}
		e := largest.queue[0]
		largest.queue[0] = nil
		largest.queue = largest.queue[1:]
		delete(l.entries, e.ID)
		largest.bytes -= entryBytes + len(e.Result)
		l.bytes -= entryBytes + len(e.Result)
		if len(largest.queue) == 0 {
			delete(l.users, e.User)
		}
	}
}

// execute performs an operation on a local entry, and returns the entry as the caller sees it.
func (l *Ledger) execute(operation string, request Entry) Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entries[request.ID]
	if e == nil || e.User != request.User {
		return Entry{}
	}
	switch operation {
	case opClaim:
		return e.claim(request.Digest)
	case opRead:
		return Entry{State: e.State, Result: e.Result}
	}
	if e.State != Claimed || e.Epoch != request.Epoch {
		return Entry{}
	}
	e.updated = time.Now()
	if operation == opUpdate {
		l.update(e, request)
	}
	return Entry{State: e.State}
}

func (e *Entry) claim(digest string) Entry {
	if e.State == Claimed && time.Since(e.updated) >= lease {
		e.State = Unknown
	}
	switch {
	case e.Result != nil && e.Digest != digest:
		return Entry{}
	case e.State == Claimed:
		return Entry{State: Busy}
	case e.State != Open:
		return Entry{State: e.State, Result: e.Result}
	}
	e.State = Claimed
	e.Digest = digest
	e.Epoch++
	e.updated = time.Now()
	return *e
}

func (l *Ledger) update(e *Entry, request Entry) {
	if len(request.Result) > maxResultBytes {
		request = Entry{}
	}
	growth := len(request.Result) - len(e.Result)
	e.State = request.State
	e.Result = request.Result
	l.charge(e.User, growth)
}
