package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copyback"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/migration/link/wire"
	"github.com/streambus/streambus/partition/interbroker"
)

// request is a request from the command line, the other cluster, or another node of this cluster. It is sent as JSON
// between different releases, so fields may be added but never renamed.
type request struct {
	wire.LinkRequest

	Caller    string                 `json:"caller,omitempty"`  // ID of the calling cluster
	Version   int64                  `json:"version,omitempty"` // the source link's version during a hold
	PeerEpoch kafkaproto.LeaderEpoch `json:"peer_epoch,omitempty"`
	Copied    int32                  `json:"copied,omitempty"`
	Seen      []int64                `json:"seen,omitempty"`

	Index   uint64              `json:"index,omitempty"`   // the caller's metadata index, which the receiver waits for
	Offsets map[string][]offset `json:"offsets,omitempty"` // by group
	Order   *commitOrder        `json:"order,omitempty"`   // with Offsets, except in a switchover
	Ends    []offset            `json:"ends,omitempty"`
	Lost    *lostBatches        `json:"lost,omitempty"`
	Confirm bool                `json:"confirm,omitempty"` // for opReport: see fetcher.recompare
	Groups  bool                `json:"groups,omitempty"`  // for opReport: selects the groupReport for Ends

	CompareOffsets bool `json:"compare_offsets,omitempty"` // for opReport: selects the offsetComparison

	Marks     []copyback.Entry         `json:"marks,omitempty"`
	Positions []copyback.PositionQuery `json:"positions,omitempty"`

	mayAlterUser func(name string) error // see broker.Links
}

type topicPartition = copying.TopicPartition

// offset is a committed offset or a log end offset of a partition, with its leader epoch.
type offset struct {
	topicPartition
	Offset   int64  `json:"offset"`
	Epoch    int32  `json:"epoch"`
	Metadata string `json:"metadata,omitempty"`
	LogStart int64  `json:"log_start,omitempty"` // set if Offset is the end of a log
}

func (o offset) commit(topic kafkaproto.TopicID) groups.CommitOffset {
	return groups.CommitOffset{
		Topic: o.Topic, TopicID: topic, Partition: kafkaproto.PartitionID(o.Partition),
		Offset: kafkaproto.Offset(o.Offset), LeaderEpoch: kafkaproto.LeaderEpoch(o.Epoch), Metadata: &o.Metadata,
	}
}

// The operations that the other cluster requests, followed by those that other nodes of this cluster request.
const (
	opPeer     = "peer"
	opPair     = "pair"
	opHold     = "hold"
	opRelease  = "release"
	opHandOver = "hand-over"

	opReport   = "report"
	opCommit   = "commit"
	opShares   = "commit-shares"
	opLimit    = "limit"
	opSaveLost = "keep"
	opClients  = "clients"
	opSettle   = "settle"
	opPrune    = "prune"

	opBackProbe     = "back-probe"
	opBackReport    = "back-report"
	opBackAbort     = "back-abort"
	opBackMarks     = "back-marks"
	opBackPositions = "back-positions"
)

// operation is a request type: the ACL operation on the cluster that it requires, and its handler.
type operation struct {
	acl   kmsg.ACLOperation
	serve func(*Service, context.Context, *request) (any, error)
}

func operationsByName() map[string]operation {
	const describe, alter, node = kmsg.ACLOperationDescribe, kmsg.ACLOperationAlter, kmsg.ACLOperationClusterAction
	return map[string]operation{
		"create":   {alter, (*Service).create},
		"alter":    {alter, (*Service).edit},
		"recopy":   {alter, (*Service).recopy},
		"save":     {alter, (*Service).save},
		"describe": {describe, (*Service).describe},
		"switch":   {alter, (*Service).switchover},
		"promote":  {alter, repeatedOnConflict((*Service).promote)},
		"delete":   {alter, repeatedOnConflict((*Service).delete)},
		"users":    {alter, (*Service).users},
		opPeer:     {describe, (*Service).servePeerState},
		opPair:     {alter, (*Service).pair},
		opHold:     {alter, (*Service).hold},
		opRelease:  {alter, (*Service).release},
		opHandOver: {alter, (*Service).handOver},
		opReport:   {node, (*Service).report},
		opCommit:   {node, (*Service).commitOffsets},
		opShares:   {node, (*Service).commitShareOffsets},
		opLimit:    {node, (*Service).limitOffsets},
		opPrune:    {node, (*Service).pruneOffsets},
		opSaveLost: {node, (*Service).saveLost},
		opClients:  {node, (*Service).reportClients},
		opSettle:   {node, (*Service).settle},

		"back":          {alter, (*Service).back},
		opBackReport:    {node, (*Service).reportForBack},
		"back-copy":     {alter, (*Service).copyBack}, // no flag of back, which an earlier release would ignore
		opBackProbe:     {node, func(*Service, context.Context, *request) (any, error) { return nil, nil }},
		opBackMarks:     {node, (*Service).serveMarks},
		opBackPositions: {node, (*Service).servePositions},
		opBackAbort:     {node, (*Service).abortForBack},
	}
}

// maxConflicts limits the attempts of repeatedOnConflict.
const maxConflicts = 10

// repeatedOnConflict is for a command that decides with one conditional change of the link. The link's own tasks change its version too.
// The command then runs again with all its checks, because that change may have been the discovery of a late write.
func repeatedOnConflict(serve func(*Service, context.Context, *request) (any, error)) func(*Service, context.Context, *request) (any, error) {
	return func(s *Service, ctx context.Context, r *request) (resp any, err error) {
		for range maxConflicts {
			resp, err = serve(s, ctx, r)
			if !errors.Is(err, kafkaproto.ErrInvalidUpdateVersion) {
				break
			}
			s.CatchUp(ctx)
		}
		return resp, err
	}
}

// The timeouts for serving a request, and for a call to a single broker.
const (
	requestTimeout = time.Minute
	nodeTimeout    = copying.BrokerTimeout
)

// Serve implements broker.Links.
func (s *Service) Serve(ctx context.Context, body []byte, authorize func(kmsg.ACLOperation, string) error, mayAlterUser func(string) error) ([]byte, error) {
	var head struct { // the remainder is decoded only after authorization
		Op, Name string
		DryRun   bool `json:"dry_run"`
	}
	err := json.Unmarshal(body, &head)
	op, known := operationsByName()[head.Op]
	if err != nil || !known {
		return nil, errMalformed
	}
	what := fmt.Sprintf("%s %.249s", head.Op, head.Name)
	if head.DryRun {
		what += " --dry-run"
	}
	if err := authorize(op.acl, what); err != nil {
		return nil, err
	}
	r := request{mayAlterUser: mayAlterUser}
	if json.Unmarshal(body, &r) != nil {
		return nil, errMalformed
	}
	for _, u := range r.Users {
		if err := mayAlterUser(u.Name); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if r.Index == 0 || r.Index > s.Quorum.Image().LastIndex() {
		s.CatchUp(ctx)
	}
	var resp any
	if err = s.awaitIndex(ctx, r.Index); err == nil {
		resp, err = op.serve(s, ctx, &r)
	}
	if err != nil {
		return nil, withCode(err)
	}
	return json.Marshal(resp)
}

// errMalformed does not quote the request, which may contain secrets.
var errMalformed = kafkaproto.ErrInvalidRequest.With("malformed link request, or one that this release does not support")

// withCode returns a non-retriable Kafka error whose message is the full text of err, so that all of it reaches the
// client.
func withCode(err error) error {
	kind := kafkaproto.ErrorForCode(kafkaproto.Code(err))
	if m := kafkaproto.Message(err); m != nil && err.Error() == kind.Name+": "+*m && !kind.Retriable {
		return err
	}
	return kafkaproto.ErrInvalidRequest.With("%s", summary(lines(err)))
}

// callNode sends a request about this link to a broker of this cluster, which may be this one.
func callNode[A any](ctx context.Context, s *source, id int32, op string, r request) (resp A, err error) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	r.Op, r.Name, r.Index = op, s.opened.Name, s.Quorum.Image().LastIndex()
	if id == s.NodeID {
		var value any
		value, err = operationsByName()[op].serve(s.Service, ctx, &r)
		resp, _ = value.(A)
	} else {
		err = extension.Link.Do(ctx, s.Peers.Requestor(id, interbroker.LinksLane), r, &resp)
	}
	if err != nil {
		err = fmt.Errorf("broker %d: %w", id, err)
	}
	return resp, err
}

// commandResponse returns the response to a command that changes something. The notes describe what was done, or would
// be without --dry-run.
func commandResponse(r *request, notes ...string) *wire.LinkResponse {
	if r.DryRun {
		notes = append([]string{"dry run: nothing was changed. Without --dry-run:"}, notes...)
	}
	return &wire.LinkResponse{Notes: notes}
}
