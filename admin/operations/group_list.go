package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/health/diagnosis"
)

// ListGroupsOptions selects the groups to list. The brokers apply both filters.
type ListGroupsOptions struct {
	States []string // GroupStates, in any case; empty: all
	Types  []string // GroupTypes, in any case; empty: all
}

// GroupStates are the states a group can be in, of all types together.
var GroupStates = []string{"Assigning", "CompletingRebalance", "Dead", "Empty", "NotReady", "PreparingRebalance", "Reconciling", "Stable"}

// GroupTypes are the protocols a group can follow.
var GroupTypes = []string{"classic", "consumer", "share", "streams"}

// GroupSummary is one row of the list.
type GroupSummary struct {
	Group        string `json:"group"`
	Type         string `json:"type,omitempty"` // empty if the broker is older than Kafka 3.8
	ProtocolType string `json:"protocolType"`   // "consumer", "connect", ...; empty for a group that only holds offsets
	State        string `json:"state,omitempty"`
	Coordinator  int32  `json:"coordinator"`

	// Set by GroupList.AddDetails, where known.
	Members             *int   `json:"members,omitempty"`
	Lag                 *int64 `json:"lag,omitempty"`
	UncountedPartitions int    `json:"uncountedPartitions,omitempty"` // not in Lag: they have no committed offset or no leader

	Diagnosis *diagnosis.Diagnosis `json:"diagnosis,omitempty"`
}

// GroupList is sorted by name.
type GroupList []GroupSummary

// ListGroups queries every broker for its groups (ListGroups, key 16). If some brokers fail, it returns the groups of the others and an
// error that joins the reasons.
func ListGroups(ctx context.Context, t Target, o ListGroupsOptions) (GroupList, error) {
	req := kmsg.NewPtrListGroupsRequest()
	var err error
	if req.StatesFilter, err = knownNames("state", o.States, GroupStates); err != nil {
		return nil, err
	}
	if req.TypesFilter, err = knownNames("type", o.Types, GroupTypes); err != nil {
		return nil, err
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	return listGroups(ctx, client, req)
}

func listGroups(ctx context.Context, client *kgo.Client, req *kmsg.ListGroupsRequest) (GroupList, error) {
	list := GroupList{}
	var errs []error
	for _, shard := range client.RequestSharded(ctx, req) {
		err := shard.Err
		if err == nil {
			resp := shard.Resp.(*kmsg.ListGroupsResponse)
			err = kafkaError(resp.ErrorCode, nil)
			for _, g := range resp.Groups {
				list = append(list, GroupSummary{Group: g.Group, Type: g.GroupType, ProtocolType: g.ProtocolType, State: g.GroupState, Coordinator: shard.Meta.NodeID})
			}
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("list groups of broker %d: %w", shard.Meta.NodeID, err))
		}
	}
	slices.SortFunc(list, func(a, b GroupSummary) int { return cmp.Compare(a.Group, b.Group) })
	return list, errors.Join(errs...)
}

// Consuming returns the groups of some types that read topics. That excludes the classic groups of other protocols, such as Kafka
// Connect's workers. Brokers older than Kafka 3.8 report no type: their groups are classic.
func (l GroupList) Consuming(types ...string) GroupList {
	return slices.DeleteFunc(slices.Clone(l), func(g GroupSummary) bool {
		kind := strings.ToLower(cmp.Or(g.Type, "classic"))
		return !slices.Contains(types, kind) || kind == "classic" && g.ProtocolType != "" && g.ProtocolType != "consumer"
	})
}

// Names returns the IDs of the groups.
func (l GroupList) Names() []string {
	names := make([]string, len(l))
	for i, g := range l {
		names[i] = g.Group
	}
	return names
}

// knownNames replaces each name by the known name that matches it case-insensitively.
func knownNames(what string, names, known []string) ([]string, error) {
	var list []string
	for _, name := range names {
		name = strings.TrimSpace(name)
		i := slices.IndexFunc(known, func(k string) bool { return strings.EqualFold(k, name) })
		if i < 0 {
			return nil, UnknownName(what, name, known)
		}
		list = append(list, known[i])
	}
	return list, nil
}

// groupMissing reports whether an error means that a group does not exist.
func groupMissing(err error) bool { return errors.Is(err, kerr.GroupIDNotFound) }

// shardError returns the first cause of an error that kadm joined from several brokers. The other causes are usually the same.
func shardError(err error) error {
	var shards *kadm.ShardErrors
	if errors.As(err, &shards) && len(shards.Errs) > 0 {
		return shards.Errs[0].Err
	}
	return err
}
