package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/electionpreview"
	"github.com/streambus/streambus/internal/system/env"
)

// ElectionTypes are the ways to choose a leader: the first replica, if it is in sync; or, for a partition without a leader, the most
// complete running replica, even if it lacks records.
var ElectionTypes = []string{preferredElection, uncleanElection}

const (
	preferredElection = "preferred"
	uncleanElection   = "unclean"
)

// ElectLeadersOptions selects the partitions, and the type of the election.
type ElectLeadersOptions struct {
	Partitions []PartitionSelection
	All        bool   // of every partition; excludes Partitions
	Type       string // one of ElectionTypes
	DryRun     bool   // only show what would change
}

// Elections are sorted by topic and partition.
type Elections []Election

// Election is one partition.
type Election struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Leader    int32  `json:"leader"` // before the election; -1: none
	Preferred int32  `json:"preferred"`
	Next      int32  `json:"next"`   // the expected new leader; -1: none
	Result    string `json:"result"` // elected, not needed, the error, or (only with DryRun) needed or why it would fail
}

// Results of elections besides errors. Those that begin with "needed" or "would fail" are of a dry run.
const (
	elected       = "elected"
	notNeeded     = "not needed"
	needed        = "needed"
	lossy         = "needed, may lose records: no replica that is in sync lives"
	notInSync     = "would fail: the preferred replica is not in sync"
	notAlive      = "would fail: the preferred replica does not live"
	isDrained     = "would fail: the preferred replica is on a drained node"
	noLiveReplica = "would fail: no replica that may lead lives"
)

// ElectLeaders starts elections (ElectLeaders, key 43). If some partitions fail, it returns the others and an error that joins the reasons.
// An election that is not needed is not an error.
func ElectLeaders(ctx context.Context, t Target, o ElectLeadersOptions) (Elections, error) {
	if o.All == (len(o.Partitions) > 0) {
		return nil, &UsageError{fmt.Errorf("%w, or --all", errNoPartitions)}
	}
	if !slices.Contains(ElectionTypes, o.Type) {
		return nil, UnknownName("election type", o.Type, ElectionTypes)
	}
	admin, done, err := t.admin(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	details, err := admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, fmt.Errorf("elect leaders: %w", err)
	}
	if o.All {
		for _, name := range details.Names() {
			o.Partitions = append(o.Partitions, PartitionSelection{Topic: name})
		}
	}
	partitions, missing := partitionsOf(ctx, admin, o.Partitions)
	if missing != nil {
		return nil, prefixed("elect leaders", missing)
	}
	var drained []int32
	if o.DryRun {
		replicas, leaders, err := drainedBrokers(ctx, admin)
		if err != nil && !errors.Is(err, kerr.ClusterAuthorizationFailed) { // an election needs no DESCRIBE_CONFIGS, so neither does its preview
			return nil, fmt.Errorf("preview elections: %w", err)
		}
		drained = append(replicas, leaders...)
	}
	list := make(Elections, 0, len(partitions))
	for _, p := range partitions {
		list = append(list, o.plan(p, details[p.topic].Partitions[p.partition], drained))
	}
	if o.DryRun && o.Type == uncleanElection {
		if err := list.preview(ctx, t); err != nil {
			return nil, fmt.Errorf("preview elections: %w", err)
		}
	}
	if o.DryRun {
		return list, nil
	}
	list, err = o.elect(ctx, admin, partitions, list)
	if o.Type == uncleanElection {
		err = errors.Join(err, list.awaitElectedLeaders(ctx, admin))
	}
	return list, err
}

// preview replaces the predictions for partitions without a leader with the choice of the controller, which compares the replicas' logs.
// They remain if the request is unsupported: Apache Kafka and older releases elect in assignment order.
func (l Elections) preview(ctx context.Context, t Target) error {
	var leaderless []*Election
	for i := range l {
		if l[i].Leader < 0 {
			leaderless = append(leaderless, &l[i])
		}
	}
	if len(leaderless) == 0 {
		return nil
	}
	client, done, err := t.open(ctx)
	if err != nil {
		return err
	}
	defer done()
	for chunk := range slices.Chunk(leaderless, electionpreview.MaxPartitions) {
		var req electionpreview.Request
		for _, e := range chunk {
			req.Partitions = append(req.Partitions, electionpreview.Partition{Topic: e.Topic, Partition: e.Partition})
		}
		var resp electionpreview.Response
		switch err := extension.ElectionPreview.Do(ctx, client, req, &resp); {
		case errors.Is(err, extension.ElectionPreview.ErrUnsupported), errors.Is(err, kerr.UnsupportedVersion):
			return nil
		case err != nil:
			return err
		case len(resp.Leaders) != len(chunk):
			return fmt.Errorf("the response has %d partitions instead of %d", len(resp.Leaders), len(chunk))
		}
		for i, e := range chunk {
			e.Next, e.Result = resp.Leaders[i], lossy
			if e.Next < 0 {
				e.Result = noLiveReplica
			}
		}
	}
	return nil
}

// awaitElectedLeaders replaces the predicted leaders with the elected ones. It waits for them, because the broker that responds may lag
// behind.
func (l Elections) awaitElectedLeaders(ctx context.Context, admin *kadm.Client) error {
	for i := range l {
		if l[i].Result == elected {
			l[i].Next = -1
		}
	}
	unknown := func(e Election) bool { return e.Result == elected && e.Next < 0 }
	for pause := time.Duration(0); slices.ContainsFunc(l, unknown); pause = 100 * time.Millisecond {
		if !env.Sleep(ctx, env.System().Clock, pause) {
			return fmt.Errorf("leaders were elected, but the metadata does not show all of them: %w", ctx.Err())
		}
		details, _ := admin.ListTopicsWithInternal(Fresh(ctx)) // retried
		for i, e := range l {
			if p, ok := details[e.Topic].Partitions[e.Partition]; ok && unknown(e) {
				l[i].Next = p.Leader
			}
		}
	}
	return nil
}

// plan predicts the result of an election. The rules are those of Kafka's controller; preview corrects them for StreamBus.
func (o *ElectLeadersOptions) plan(p topicPartition, d kadm.PartitionDetail, drained []int32) Election {
	e := Election{Topic: p.topic, Partition: p.partition, Leader: d.Leader, Preferred: -1, Next: d.Leader, Result: notNeeded}
	var alive, inSync []int32
	for _, r := range d.Replicas {
		if !slices.Contains(d.OfflineReplicas, r) {
			alive = append(alive, r)
			if slices.Contains(d.ISR, r) {
				inSync = append(inSync, r)
			}
		}
	}
	if len(d.Replicas) > 0 {
		e.Preferred = d.Replicas[0]
	}
	switch {
	case d.Leader >= 0 && (o.Type == uncleanElection || d.Leader == e.Preferred):
	case d.Leader >= 0 && slices.Contains(drained, e.Preferred):
		e.Result = isDrained
	case slices.Contains(inSync, e.Preferred):
		e.Next, e.Result = e.Preferred, needed
	case d.Leader >= 0 && slices.Contains(alive, e.Preferred):
		e.Result = notInSync
	case d.Leader >= 0:
		e.Result = notAlive
	case len(inSync) > 0:
		e.Next, e.Result = inSync[0], needed
	case len(alive) > 0 && o.Type == uncleanElection:
		e.Next, e.Result = alive[0], lossy
	default:
		e.Result = noLiveReplica
	}
	return e
}

func (o *ElectLeadersOptions) elect(ctx context.Context, admin *kadm.Client, partitions []topicPartition, list Elections) (Elections, error) {
	how := kadm.ElectPreferredReplica
	if o.Type == uncleanElection {
		how = kadm.ElectLiveReplica
	}
	responses, err := admin.ElectLeaders(ctx, how, topicsSet(partitions))
	if err != nil {
		return nil, fmt.Errorf("elect leaders: %w", err)
	}
	var errs []error
	for i, p := range partitions {
		a, ok := responses[p.topic][p.partition]
		switch {
		case !ok && o.All, errors.Is(a.Err, kerr.ElectionNotNeeded):
			list[i].Next, list[i].Result = list[i].Leader, notNeeded
		case !ok:
			a.Err = orMissing(nil)
		case a.Err == nil:
			list[i].Result = elected
		}
		if a.Err != nil && !errors.Is(a.Err, kerr.ElectionNotNeeded) {
			list[i].Next, list[i].Result = list[i].Leader, oneLine(a.Err.Error())
			errs = append(errs, fmt.Errorf("elect leader of %v: %w", p, a.Err))
		}
	}
	return list, errors.Join(errs...)
}
