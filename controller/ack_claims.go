package controller

// Claims
//
// A record that is acknowledged with acks=1 may be on its leader alone. Membership in the ISR or ELR says nothing about such records,
// because it covers only those below the high watermark. A claim is the metadata's record that a replica may have them.
//
// The invariant: a leader acknowledges a record above its high watermark only while it has a claim (partition/ack_claims.go). Without a
// claim, every candidate therefore has every acknowledged record, and no election waits or reports a loss for this reason. A leader that
// gets no response from a controller keeps its claim on its own disk, which loses the wait in step 3, but not the report in step 4.
//
//  1. A leader opens its claim with the first such record of its epoch, and closes it once all are committed and no more have come for a
//     while. Steady writes change nothing.
//  2. A new leader inherits a claim, because it may have fetched such records. The former leader keeps its own.
//  3. A member of the ISR replaces a failed leader at once. Any other candidate waits for the replicas with claims, for Defaults.ReturnWait
//     (standing.go). An election without them is reported (possible_loss.go).
//  4. A former leader closes its claim when it follows again, and before it truncates anything. It says whether its records have survived,
//     which withdraws that report, or makes one if there is none.
//
// For example, with min.insync.replicas=2:
//
//	event                            leader  ISR  ELR    claims
//	2 is fenced                      1       [1]  [2]
//	1 acknowledges offset 100        1       [1]  [2]    1 whole
//	1 stops                          none    []   [1 2]  1 whole
//	2 returns, and ReturnWait ends   2       [2]  [1]    1 reported, 2 whole   a possible loss from offset 100
//	1 returns, and has to truncate   2       [2]  [1]    2 whole               the report stays
//
// Claims are private metadata, so they need no level. Releases up to 0.8.0 have stored none, although the leaders of such a cluster may have
// stopped with acknowledged records that no other replica has. Until every broker has registered with claimsFeature, each last leader is
// therefore assumed to have a claim. At level 0, where registrations have no features, that remains so.

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// claimScope says how a replica's log relates to the records that a claim is about. Its text is stored.
type claimScope string

const (
	// scopeWhole is a log with all acknowledged records: a leader's, or its successor's after a complete handover.
	scopeWhole claimScope = "whole"
	// scopePart is the log of a leader after a failover, which may lack some.
	scopePart claimScope = "part"
	// scopeReplaced is a log that no election waits for any more, because the partition has continued without it.
	scopeReplaced claimScope = "replaced"
	// scopeReported is scopeReplaced with a possible loss on record.
	scopeReported claimScope = "reported"
)

// claimLog says whether a replica still has the records that it had. Its text is stored.
type claimLog string

const (
	logIntact claimLog = "intact"
	// logUnsynced is a protector's log, which stays intact unless its machine has crashed.
	logUnsynced claimLog = "unsynced"
	// logSuspect may have lost records, so it proves nothing if it has none to truncate.
	logSuspect claimLog = "suspect"
)

// ackClaim is the claim of one replica.
type ackClaim struct {
	epoch kafkaproto.LeaderEpoch // in which it began
	scope claimScope
	log   claimLog
	// assumed is set if no leader has opened it, so that records which the replica truncates may never have been acknowledged.
	assumed bool
	// brokerEpoch is the latest one at the time when the replica lost the leadership. A broker with a later one has restarted since.
	brokerEpoch int64
}

func (c ackClaim) open() bool { return c.scope == scopeWhole || c.scope == scopePart }

// covers reports whether a replica with this claim has all records of one with the other claim.
func (c ackClaim) covers(other ackClaim) bool {
	return c.scope == scopeWhole && c.log != logSuspect && (!other.assumed || other.scope == scopeWhole)
}

const ackClaimFormat = "%d %s %s %t %d"

var ackClaimCodec = fieldCodec[ackClaim]{
	format: func(c ackClaim) string {
		return fmt.Sprintf(ackClaimFormat, c.epoch, c.scope, c.log, c.assumed, c.brokerEpoch)
	},
	parse: func(text string) (c ackClaim, ok bool) {
		_, err := fmt.Sscanf(text, ackClaimFormat, &c.epoch, &c.scope, &c.log, &c.assumed, &c.brokerEpoch)
		return c, err == nil && slices.Contains([]claimScope{scopeWhole, scopePart, scopeReplaced, scopeReported}, c.scope) &&
			slices.Contains([]claimLog{logIntact, logUnsynced, logSuspect}, c.log)
	},
}

// ackClaims are the claims of one partition, by broker. The map is nil if there are none, and is never modified.
type ackClaims map[int32]ackClaim

func (cs ackClaims) with(broker int32, c ackClaim) ackClaims {
	next := make(ackClaims, len(cs)+1)
	maps.Copy(next, cs)
	next[broker] = c
	return next
}

func (img *Image) storedClaims(topic kafkaproto.TopicID, p *Partition) (claims ackClaims) {
	for _, r := range p.Replicas {
		if c, ok := ackClaimField.ofReplica(img, topic, p, r); ok {
			claims = claims.with(r, c)
		}
	}
	return claims
}

// claimsFeature is listed in the registration of a broker that opens claims. It is never finalized.
var claimsFeature = FeatureRange{Name: "streambus.claims", Max: 1}

func opensClaims(features []FeatureRange) bool { return slices.Contains(features, claimsFeature) }

func (img *Image) opensClaims(broker int32) bool {
	b, ok := img.Broker(broker)
	return ok && opensClaims(b.Features)
}

// claimRules applies the claims in an image to elections.
type claimRules struct {
	img     *Image
	waits   bool // Defaults.ReturnWait is set
	assumes bool // a broker's registration lacks claimsFeature
}

func newClaimRules(img *Image, d Defaults) claimRules {
	r := claimRules{img: img, waits: d.ReturnWait > 0}
	for b := range img.Brokers() {
		r.assumes = r.assumes || (r.waits && !opensClaims(b.Features))
	}
	return r
}

func (e election) claims() claimRules {
	return claimRules{img: e.img, waits: e.defaults.ReturnWait > 0, assumes: e.assumesClaims}
}

// withAssumed adds the assumed claim of the last leader to the stored ones, if there is one. Producers cannot write to internal topics.
func (r claimRules) withAssumed(topic kafkaproto.TopicID, p *Partition, stored ackClaims) ackClaims {
	if !r.assumes || len(p.Replicas) == 1 {
		return stored
	}
	if t, ok := r.img.TopicByID(topic); !ok || t.Internal {
		return stored
	}
	last, epoch := p.Leader, p.LeaderEpoch
	if last == NoLeader {
		known := slices.Concat(p.LastKnownELR, p.ISR)
		compared := slices.ContainsFunc(p.Replicas, func(id int32) bool { return stored[id].open() && stored[id].epoch == p.LeaderEpoch })
		if len(known) == 0 || compared {
			return stored
		}
		last, epoch = known[0], p.LeaderEpoch-1
	}
	own, claimed := stored[last]
	if claimed && own.epoch >= epoch {
		return stored
	}
	assumed := ackClaim{epoch: epoch, scope: scopePart, log: logIntact, assumed: true}
	if claimed {
		assumed.log = own.log
	}
	return stored.with(last, assumed)
}

// relevant returns the open claims of the replicas that may have been leading or in sync when the partition was last served.
func (r claimRules) relevant(topic kafkaproto.TopicID, p *Partition, stored ackClaims) (claims ackClaims) {
	for broker, c := range r.withAssumed(topic, p, stored) {
		_, registered := r.img.Broker(broker)
		s := r.img.standingOf(topic, p, broker)
		if registered && c.open() && (s >= standingWitness || (s != standingLost && p.ledLast(broker))) {
			claims = claims.with(broker, c)
		}
	}
	return claims
}

// of is relevant for the claims in the image.
func (r claimRules) of(topic kafkaproto.TopicID, p *Partition) ackClaims {
	return r.relevant(topic, p, r.img.storedClaims(topic, p))
}

// lackedBy returns the replicas that may have acknowledged records which none of the present ones has.
func (cs ackClaims) lackedBy(present []int32) (brokers []int32) {
	for broker, c := range cs {
		if !slices.ContainsFunc(present, func(r int32) bool { return r == broker || cs[r].covers(c) }) {
			brokers = append(brokers, broker)
		}
	}
	slices.Sort(brokers)
	return brokers
}

// behind reports whether a candidate must wait for the replicas with claims, now that the partition's leader is gone. The last known leader
// need not if it has kept running: it either led after them, or is the member of the ISR that a failover would have elected had the
// partition not been suspended.
func (r claimRules) behind(p *Partition, claims ackClaims, broker int32, restarting bool) bool {
	awaited := claims.lackedBy([]int32{broker})
	if !r.waits || len(awaited) == 0 {
		return false
	}
	b, registered := r.img.Broker(broker)
	keptRunning := registered && !restarting && slices.ContainsFunc(p.Replicas, func(id int32) bool { return b.Epoch <= claims[id].brokerEpoch })
	return !keptRunning || !p.ledLast(broker)
}

// AckClaims is a view of the claims in an image.
type AckClaims struct{ Image *Image }

// Has reports whether a broker's replica has a claim.
func (a AckClaims) Has(id kafkaproto.TopicPartition, broker int32) bool {
	_, claimed := ackClaimField.ofReplica(a.Image, id.Topic, &Partition{ID: id.Partition}, broker)
	return claimed
}

// Of returns the partitions in which a broker's replicas have claims, sorted.
func (a AckClaims) Of(broker int32) (ids []kafkaproto.TopicPartition) {
	for key := range a.Image.Config(ackClaimsConfig, brokerResource(broker)) {
		at := strings.LastIndexByte(key, '-')
		topic, topicErr := kafkaproto.ParseTopicID(key[:max(at, 0)])
		partition, err := strconv.Atoi(key[at+1:])
		if topicErr == nil && err == nil {
			ids = append(ids, kafkaproto.TopicPartition{Topic: topic, Partition: kafkaproto.PartitionID(partition)})
		}
	}
	slices.SortFunc(ids, kafkaproto.TopicPartition.Compare)
	return ids
}

// Changed reports whether claims may be among the changes.
func (AckClaims) Changed(c Changes) bool { return c.All || c.ConfigsOf(ackClaimsConfig) }
