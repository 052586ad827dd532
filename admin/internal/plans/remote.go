package plans

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// Route is where a node serves its ledger on the cluster listener. The request and the response are an Entry in JSON.
const Route = "POST /plans/{operation}"

const (
	opRenew  = "renew"
	opClaim  = "claim"
	opUpdate = "update"
	opRead   = "read"

	nodeTimeout     = 5 * time.Second
	maxMessageBytes = 2 * maxResultBytes
)

// Claim returns the entry of a user's plan. It reserves an open plan for the caller, who then must Hold and Update the entry.
func (l *Ledger) Claim(id, user, digest string) Entry {
	return l.call(opClaim, Entry{ID: id, User: user, Digest: digest})
}

// Read returns the state and the result of a user's plan, without claiming it.
func (l *Ledger) Read(id, user string) Entry { return l.call(opRead, Entry{ID: id, User: user}) }

// Hold renews a claim until release is called, however long a step of its plan takes.
func (l *Ledger) Hold(claim Entry) (release func()) {
	claim.Result = nil
	released := make(chan struct{})
	go func() {
		for {
			select {
			case <-released:
				return
			case <-time.After(lease / 6):
				l.call(opRenew, claim)
			}
		}
	}()
	return func() { close(released) }
}

// Update stores the result of a claimed entry, and reports whether the claim was still valid. The state Claimed keeps it, and any other ends it.
func (l *Ledger) Update(claim Entry, state State) bool {
	claim.State = state
	return l.call(opUpdate, claim).State == state
}

// call takes no context: if the browser's request could cancel it, a claim might be granted and never released.
func (l *Ledger) call(operation string, request Entry) (response Entry) {
	prefix, _, _ := strings.Cut(request.ID, ".")
	node, err := strconv.ParseInt(prefix, 10, 32)
	if err != nil || int32(node) == l.node || l.nodes == nil {
		return l.execute(operation, request)
	}
	ctx, cancel := context.WithTimeout(context.Background(), nodeTimeout)
	defer cancel()
	body, _ := json.Marshal(request) // it has only strings and numbers
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, fmt.Sprintf("http://node-%d/plans/%s", node, operation), bytes.NewReader(body))
	if err != nil {
		return Entry{}
	}
	reply, err := l.nodes.Do(r)
	if err != nil {
		return Entry{}
	}
	defer reply.Body.Close()
	body, err = io.ReadAll(io.LimitReader(reply.Body, maxMessageBytes))
	if err == nil {
		err = json.Unmarshal(body, &response)
	}
	if err != nil || reply.StatusCode != http.StatusOK {
		return Entry{}
	}
	return response
}

// ServeHTTP serves Route for other nodes, which have authenticated the user.
func (l *Ledger) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request Entry
	if err := json.NewDecoder(io.LimitReader(r.Body, maxMessageBytes)).Decode(&request); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	_ = json.NewEncoder(w).Encode(l.execute(r.PathValue("operation"), request))
}
