// Package keyrefresh serves `streambus cluster refresh-keys`: it makes every node fetch the signing keys of its token issuers, and
// collects the outcomes. It stores nothing, because a node that misses the request refreshes by itself. Package node drives it. Read
// refresher.go.
package keyrefresh

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/keyrefresh"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/interbroker"
	"github.com/streambus/streambus/security/jwks"
)

const (
	// fetchTimeout and nodeTimeout are below the 10 seconds that the command line waits for a response.
	fetchTimeout     = 7 * time.Second
	nodeTimeout      = 9 * time.Second
	dialTimeout      = 3 * time.Second
	maxResponseBytes = 1 << 20
)

// Refresher is one node's part in a refresh.
type Refresher struct {
	NodeID int32
	Quorum *quorum.Quorum
	Peers  *interbroker.Pool // nil on a dedicated controller
	// Issuers returns those of all listeners, or false while the node starts.
	Issuers func() ([]*jwks.Issuer, bool)
}

// ServeCall serves extension.RefreshKeys.
func (r *Refresher) ServeCall(ctx context.Context, body []byte, authorize func(kmsg.ACLOperation) error) ([]byte, error) {
	var request keyrefresh.Request
	if err := json.Unmarshal(body, &request); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("%w", err)
	}
	operation := kmsg.ACLOperationClusterAction
	ids := []int32{r.NodeID}
	if !request.Local {
		operation = kmsg.ACLOperationAlter
		ids = r.nodeIDs()
	}
	if err := authorize(operation); err != nil {
		return nil, err
	}
	result := keyrefresh.Result{Nodes: make([]keyrefresh.Node, len(ids))}
	var requests sync.WaitGroup
	for i, id := range ids {
		requests.Go(func() { result.Nodes[i] = r.refreshNode(ctx, id) })
	}
	requests.Wait()
	return json.Marshal(result)
}

// ServeNode serves extension.NodeKeys.
func (r *Refresher) ServeNode(ctx context.Context, c net.Conn) {
	defer c.Close()
	result := r.refreshLocal(ctx)
	_ = c.SetWriteDeadline(time.Now().Add(nodeTimeout))
	_ = json.NewEncoder(c).Encode(result) // the requesting node reports a failure
}

// nodeIDs includes controllers, whose HTTP listeners accept tokens too, and fenced brokers, which may still serve connections.
func (r *Refresher) nodeIDs() []int32 {
	ids := slices.AppendSeq([]int32{r.NodeID}, maps.Keys(r.Quorum.Members()))
	for b := range r.Quorum.Image().Brokers() {
		ids = append(ids, b.ID)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

func (r *Refresher) refreshLocal(ctx context.Context) keyrefresh.Node {
	issuers, started := r.Issuers()
	if !started {
		return keyrefresh.Node{ID: r.NodeID, Error: "the node is starting"}
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	outcomes := make([]keyrefresh.Issuer, len(issuers))
	var fetches sync.WaitGroup
	for i, issuer := range issuers {
		fetches.Go(func() {
			err := issuer.Refresh(ctx)
			status := issuer.Status()
			outcomes[i] = keyrefresh.Issuer{URL: status.URL, Keys: status.Keys}
			if err != nil {
				outcomes[i].Error = err.Error()
			}
		})
	}
	fetches.Wait()
	slices.SortFunc(outcomes, func(a, b keyrefresh.Issuer) int {
		return cmp.Or(cmp.Compare(a.URL, b.URL), cmp.Compare(a.Error, b.Error))
	})
	return keyrefresh.Node{ID: r.NodeID, Issuers: slices.Compact(outcomes)} // listeners may share an issuer
}

func (r *Refresher) refreshNode(ctx context.Context, id int32) keyrefresh.Node {
	if id == r.NodeID {
		return r.refreshLocal(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	done := make(chan keyrefresh.Node, 1)
	go func() { // CallBroker's timeout applies to each step of the handshake
		node, err := r.request(ctx, id)
		if err != nil {
			node = keyrefresh.Node{ID: id, Error: err.Error()}
		}
		done <- node
	}()
	select {
	case node := <-done:
		return node
	case <-ctx.Done():
		return keyrefresh.Node{ID: id, Error: "no response within " + nodeTimeout.String()}
	}
}

func (r *Refresher) request(ctx context.Context, id int32) (node keyrefresh.Node, err error) {
	c, err := r.Quorum.CallBroker(id, extension.NodeKeys.Name, dialTimeout)
	if quorum.IsRejection(err) && r.Quorum.Image().Active(id) {
		return r.requestFromBroker(ctx, id)
	}
	if err != nil {
		return node, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	err = json.NewDecoder(io.LimitReader(c, maxResponseBytes)).Decode(&node)
	if errors.Is(err, io.EOF) {
		err = errors.New("the node is starting")
	}
	return node, err
}

// requestFromBroker uses the inter-broker listener. It is the fallback for a secured cluster without a cluster secret, whose cluster
// listeners may reject the connection.
func (r *Refresher) requestFromBroker(ctx context.Context, id int32) (keyrefresh.Node, error) {
	var result keyrefresh.Result
	if err := extension.RefreshKeys.Do(ctx, r.Peers.Requestor(id, interbroker.VerifyLane), keyrefresh.Request{Local: true}, &result); err != nil {
		return keyrefresh.Node{}, err
	}
	if len(result.Nodes) != 1 || result.Nodes[0].ID != id {
		return keyrefresh.Node{}, errors.New("another node has responded")
	}
	return result.Nodes[0], nil
}
