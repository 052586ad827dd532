package link

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/wire"
)

// peerState is the state that a StreamBus cluster reports to a link, beyond Kafka's protocol. It is empty for Apache
// Kafka.
type peerState struct {
	Cluster string `json:"cluster"`
	Index   uint64 `json:"index"` // Raft index of its metadata
	// State and Epoch are those of its link with the same name, if that is paired with the calling cluster. Otherwise
	// they are empty.
	State controller.LinkState `json:"state,omitempty"`
	Epoch int32                `json:"epoch,omitempty"`

	// The remaining fields are set only if details were requested.
	LeaderEpoch kafkaproto.LeaderEpoch `json:"leader_epoch,omitempty"` // its highest leader epoch
	Seen        []int64                `json:"seen,omitempty"`
	Via         map[string][]string    `json:"via,omitempty"` // controller.Origin.Via of its mirrors
	Lost        []string               `json:"lost,omitempty"`
	Internal    []string               `json:"internal,omitempty"`
}

func (s *source) readPeerState(ctx context.Context, details bool) (*peerState, error) {
	other := &peerState{}
	switch err := s.callPeer(ctx, opPeer, request{LinkRequest: wire.LinkRequest{Partitions: details}}, other); {
	case errors.Is(err, extension.Link.ErrUnsupported):
		return other, nil
	case err != nil:
		return nil, err
	}
	return other, s.checkCluster(other.Cluster)
}

// servePeerState serves readPeerState.
func (s *Service) servePeerState(_ context.Context, r *request) (any, error) {
	image := s.Quorum.Image()
	out := peerState{Cluster: image.ClusterID(), Index: image.LastIndex()}
	l := image.Link(r.Name)
	if l == nil || !l.Paired || l.Peer != r.Caller {
		l = &controller.Link{}
	}
	if out.State, out.Epoch = l.State, l.Epoch; !r.Partitions {
		return out, nil
	}
	out.LeaderEpoch, out.Seen, out.Via = image.HighestLeaderEpoch(), l.Seen, map[string][]string{}
	for t := range image.Topics() {
		switch {
		case t.Internal:
			out.Internal = append(out.Internal, t.Name)
		case t.KeepsLost():
			out.Lost = append(out.Lost, t.Name)
		case t.MirroredBy() != "":
			out.Via[t.Name] = t.Origin.Via
		}
	}
	return out, nil
}

// peerTimeout is the timeout of a request for the other cluster's state.
const peerTimeout = 3 * time.Second

// syncState completes a promotion or ends a hold that a command has left unfinished. In a pair, it also follows the
// other cluster's switchovers and promotions.
func (s *source) syncState(ctx context.Context, l *controller.Link) error {
	switch {
	case l.State == controller.LinkPromoting:
		return s.finishPromotion(ctx)
	case l.Paired && l.State == controller.LinkHolding && !s.holding(l):
		s.Logger.Warn("switch timed out; accepting writes again", "link", l.Name)
		return s.alter(ctx, stateChange(l, controller.LinkLeading, l.Epoch))
	case l.State == controller.LinkHolding || !l.Paired:
		return nil
	}
	return s.followEpoch(ctx, l)
}

// followEpoch adopts the other cluster's link epoch if that is higher, and takes the opposite role:
//
//   - If the other cluster is following, it has handed over the writes in a switchover. This cluster becomes the
//     leading one.
//   - Otherwise the other cluster was promoted, and this one becomes its standby. The local topics become mirrors, and
//     rollBack deals with the records that the other cluster never copied.
//
// An equal or lower epoch changes nothing, because it is then the other cluster that has to follow.
func (s *source) followEpoch(ctx context.Context, l *controller.Link) error {
	limited, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	other, err := s.readPeerState(limited, false)
	if err == nil && other.Epoch > l.Epoch {
		other, err = s.readPeerState(limited, true)
	}
	switch {
	case err != nil:
		return err
	case other.State == "":
		return fmt.Errorf("cluster %s has no link %s to this one", l.Peer, l.Name)
	case other.Epoch <= l.Epoch:
		return nil
	case other.State == controller.LinkFollowing:
		err = s.alter(ctx, stateChange(l, controller.LinkLeading, other.Epoch))
	default:
		s.Logger.Warn("peer cluster was promoted; following it", "link", l.Name, "epoch", other.Epoch)
		c := stateChange(l, controller.LinkFollowing, other.Epoch)
		c.PeerEpoch, c.Copied, c.Link.Seen = other.LeaderEpoch, -1, other.Seen
		err = s.alter(ctx, c)
	}
	if errors.Is(err, kafkaproto.ErrInvalidUpdateVersion) { // another broker made the change first
		s.CatchUp(ctx)
		return nil
	}
	return err
}

// AskPeers checks whether the other cluster of a pair was promoted while this node was down, and makes this cluster
// follow it if so. A node calls it before it serves clients. If the other cluster does not respond, the node serves
// clients anyway, because the loss of a standby must not stop its primary.
func (s *Service) AskPeers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	for _, l := range s.Quorum.Image().Links() {
		if !l.Paired || l.State == controller.LinkFollowing {
			continue
		}
		src := s.openSource(l)
		if err := src.followEpoch(ctx, l); err != nil {
			s.Logger.Warn("cannot check whether the peer cluster was promoted", "link", l.Name, "error", err)
		}
		src.close()
	}
}
