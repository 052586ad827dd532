package controller

// This file has every change of a claim (ack_claims.go): by its broker, by a registration, by a log comparison and by a change of leader.

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// UpdateClaims opens and closes the claims of a broker's replicas. The result is []kafkaproto.TopicPartition: the partitions whose
// leader epochs have ended, so that their updates have had no effect.
//
// Errors: STALE_BROKER_EPOCH, BROKER_ID_NOT_REGISTERED.
type UpdateClaims struct {
	BrokerID    int32
	BrokerEpoch int64
	Updates     []ClaimUpdate
}

// ClaimUpdate is the update for one replica.
type ClaimUpdate struct {
	ID          kafkaproto.TopicPartition
	LeaderEpoch kafkaproto.LeaderEpoch
	Change      ClaimChange
	Offset      kafkaproto.Offset
	// Noted is set if the replica has had a claim that it could store only on its own disk.
	Noted bool
}

// ClaimChange is the kind of a ClaimUpdate. Its numbers are sent.
type ClaimChange int16

// The changes. All but the first close the claim.
const (
	// ClaimOpened comes from a leader that is about to acknowledge uncommitted records.
	ClaimOpened ClaimChange = iota + 1
	// ClaimKept comes from a leader whose acknowledged records are committed, or from a follower whose leader has them.
	ClaimKept
	// ClaimTruncated comes from a follower that is about to truncate them from Offset on.
	ClaimTruncated
	// ClaimUnverified comes from a follower that cannot compare them with the leader's, as after retention. They end at Offset.
	ClaimUnverified
)

func (UpdateClaims) command() {}

func (v *UpdateClaims) code(c *coder) {
	c.int32(&v.BrokerID)
	c.int64(&v.BrokerEpoch)
	sliceOf(c, &v.Updates, func(c *coder, u *ClaimUpdate) {
		codeTopicPartition(c, &u.ID)
		c.int32((*int32)(&u.LeaderEpoch))
		c.int16((*int16)(&u.Change))
		c.int64((*int64)(&u.Offset))
		c.bool(&u.Noted)
	})
}

func (c UpdateClaims) decide(d *decision) (outdated []kafkaproto.TopicPartition, _ error) {
	if _, err := d.knownBroker(c.BrokerID, c.BrokerEpoch); err != nil {
		return nil, err
	}
	for _, u := range c.Updates {
		p, exists := d.img.Partition(u.ID)
		if !exists || p.LeaderEpoch != u.LeaderEpoch || (u.Change == ClaimOpened && p.Leader != c.BrokerID) {
			outdated = append(outdated, u.ID)
			continue
		}
		if p.Leader == c.BrokerID {
			d.replaceClaims(u.ID.Topic, p, []int32{c.BrokerID})
		}
		if u.Change == ClaimOpened {
			d.inheritClaim(u.ID.Topic, p, c.BrokerID, ackClaim{epoch: p.LeaderEpoch, scope: scopeWhole, log: logIntact})
		} else {
			d.closeClaim(p, c.BrokerID, u)
		}
	}
	return outdated, nil
}

// closeClaim removes a claim, and reports or withdraws the loss of its records.
func (d *decision) closeClaim(p *Partition, broker int32, u ClaimUpdate) {
	c, claimed := d.storedClaims(u.ID.Topic, p)[broker]
	opened := u.Noted || (claimed && !c.assumed)
	switch {
	case claimed && (u.Change == ClaimKept || (u.Change == ClaimUnverified && u.Offset <= d.storedLoss(u.ID).provisional.From)):
		d.withdrawLoss(u.ID, broker, c)
	case u.Change == ClaimTruncated && c.scope == scopeReported:
		d.confirmLoss(u.ID, broker, c, u.Offset)
	case u.Change == ClaimTruncated && opened:
		d.recordLoss(u.ID.Topic, p, LossHandover, u.Offset)
	}
	if claimed {
		d.removeClaim(u.ID.Topic, p, broker)
	}
}

// storedClaims returns the claims of a partition, with the changes of this decision.
func (d *decision) storedClaims(topic kafkaproto.TopicID, p *Partition) ackClaims {
	if claims, changed := d.claims[kafkaproto.TopicPartition{Topic: topic, Partition: p.ID}]; changed {
		return claims
	}
	return d.Machine.img.storedClaims(topic, p)
}

func (d *decision) setClaim(topic kafkaproto.TopicID, p *Partition, broker int32, c ackClaim) {
	if claims := d.storedClaims(topic, p); claims[broker] != c {
		d.claims[kafkaproto.TopicPartition{Topic: topic, Partition: p.ID}] = claims.with(broker, c)
		d.emit(ackClaimField.withKey(replicaKey(topic, p)).set(brokerResource(broker), c))
	}
}

func (d *decision) removeClaim(topic kafkaproto.TopicID, p *Partition, broker int32) {
	claims := maps.Clone(d.storedClaims(topic, p))
	delete(claims, broker)
	d.claims[kafkaproto.TopicPartition{Topic: topic, Partition: p.ID}] = claims
	d.emit(ackClaimField.withKey(replicaKey(topic, p)).remove(brokerResource(broker)))
}

// replaceClaims ends the wait for all replicas but those with which the partition continues.
func (d *decision) replaceClaims(topic kafkaproto.TopicID, p *Partition, continuing []int32) {
	claims := d.storedClaims(topic, p)
	for _, r := range minus(p.Replicas, continuing) {
		if c := claims[r]; c.open() {
			c.scope = scopeReplaced
			d.setClaim(topic, p, r, c)
		}
	}
}

// awardClaims makes the winners of a log comparison the only replicas that an election waits for.
func (d *decision) awardClaims(topic kafkaproto.TopicID, p *Partition, relevant ackClaims, winners []int32) {
	if len(relevant) == 0 {
		return
	}
	d.replaceClaims(topic, p, winners)
	for _, r := range winners {
		d.inheritClaim(topic, p, r, ackClaim{epoch: p.LeaderEpoch, scope: scopeWhole, log: logIntact, assumed: relevant.allAssumed()})
	}
}

func (cs ackClaims) allAssumed() bool {
	return !slices.ContainsFunc(slices.Collect(maps.Values(cs)), func(c ackClaim) bool { return !c.assumed })
}

// inheritClaim sets the claim of a replica whose log prevails. The records of its earlier claim have therefore survived.
func (d *decision) inheritClaim(topic kafkaproto.TopicID, p *Partition, broker int32, c ackClaim) {
	if earlier, claimed := d.storedClaims(topic, p)[broker]; claimed {
		d.withdrawLoss(kafkaproto.TopicPartition{Topic: topic, Partition: p.ID}, broker, earlier)
	}
	d.setClaim(topic, p, broker, c)
}

// checkClaimedLog notes in the claim of a registering broker's replica that its log may have lost records. Release 0.8.0 may also have
// truncated it without closing the claim. latest is nil for a new broker.
func (d *decision) checkClaimedLog(e election, topic kafkaproto.TopicID, p *Partition, c RegisterBroker, latest *Broker) {
	claim, claimed := e.claims().withAssumed(topic, p, d.storedClaims(topic, p))[c.ID]
	if !claimed || latest == nil {
		return
	}
	keptWrites := c.Killed || (c.Previous != nil && c.Previous.CleanShutdown)
	lostWrites := !keptWrites && (claim.log == logUnsynced || p.isProtector(c.ID))
	lostDirectory := slices.ContainsFunc(latest.Directories, func(dir [16]byte) bool { return !slices.Contains(c.Directories, dir) })
	rolledBack := !claim.assumed && !opensClaims(latest.Features)
	if e.mayLackRecords || e.mark.standing(false) < standingCrashed || lostWrites || lostDirectory || rolledBack {
		claim.log = logSuspect
		d.setClaim(topic, p, c.ID, claim)
	}
}

// passOnClaims follows every decision, and adapts the claims to the partitions that it has changed.
func (d *decision) passOnClaims() {
	if !slices.ContainsFunc(d.events, changesLeadersOrBrokers) {
		return
	}
	rules := newClaimRules(d.Machine.img, d.defaults)
	if !rules.assumes && len(d.claims) == 0 && !d.Machine.img.hasClaims() {
		return
	}
	latest := map[kafkaproto.TopicPartition]*Partition{}
	registers := false
	for _, event := range d.events {
		switch e := event.(type) {
		case *BrokerRegistered, *BrokerUnregistered:
			registers = true
		case *PartitionChanged:
			id := kafkaproto.TopicPartition{Topic: e.Topic, Partition: e.Partition.ID}
			before, existed := latest[id]
			if !existed {
				before, existed = d.Machine.img.Partition(id)
			}
			latest[id] = &e.Partition
			if existed {
				d.passOnClaim(rules, e.Topic, before, &e.Partition)
			}
		}
	}
	if rules.assumes && registers {
		d.storeAssumedClaims(rules)
	}
}

func changesLeadersOrBrokers(e Event) bool {
	return slices.Contains([]eventKind{kindPartitionChanged, kindBrokerRegistered, kindBrokerUnregistered}, e.kind())
}

func (img *Image) hasClaims() bool {
	for range img.ConfigNames(ackClaimsConfig) {
		return true
	}
	return false
}

func (d *decision) passOnClaim(rules claimRules, topic kafkaproto.TopicID, before, after *Partition) {
	if before.Leader != after.Leader {
		d.changeClaimant(rules, topic, before, after)
	}
	claims := d.storedClaims(topic, before)
	for _, r := range before.Replicas {
		_, claimed := claims[r]
		neverCloses := r != after.Leader && after.inSync(r) && !d.img.opensClaims(r)
		if claimed && (neverCloses || !slices.Contains(after.Replicas, r)) {
			d.removeClaim(topic, before, r)
		}
	}
}

// changeClaimant dates the claim of a former leader, and gives one to its successor.
func (d *decision) changeClaimant(rules claimRules, topic kafkaproto.TopicID, before, after *Partition) {
	handedOver := d.handedOver[kafkaproto.TopicPartition{Topic: topic, Partition: before.ID}]
	claims := d.storedClaims(topic, before)
	if before.Leader == NoLeader {
		claims = rules.relevant(topic, before, claims)
	} else {
		if !handedOver {
			claims = rules.withAssumed(topic, before, claims)
		}
		former, claimed := claims[before.Leader]
		if !claimed {
			return
		}
		former.brokerEpoch = d.img.lastBrokerEpoch
		if former.log == logIntact && before.isProtector(before.Leader) {
			former.log = logUnsynced
		}
		d.setClaim(topic, before, before.Leader, former)
		claims = ackClaims{before.Leader: former}
	}
	if _, own := claims[after.Leader]; own || after.Leader == NoLeader || len(claims) == 0 || (rules.assumes && claims.allAssumed()) {
		return
	}
	inherited := ackClaim{epoch: before.LeaderEpoch, scope: scopePart, log: logIntact, assumed: claims.allAssumed()}
	if handedOver {
		inherited.scope = claims[before.Leader].scope
	}
	d.inheritClaim(topic, before, after.Leader, inherited)
}

// storeAssumedClaims stores the assumed claims if the decision ends the assumption, because the last registration without claimsFeature is gone.
// Their leaders close them like any others.
func (d *decision) storeAssumedClaims(rules claimRules) {
	err := d.applyEmitted()
	if err != nil || newClaimRules(d.img, d.defaults).assumes {
		return // after an error, the replay of the decision fails in the same way
	}
	for t := range d.img.Topics() {
		for _, p := range t.Partitions {
			claims := rules.withAssumed(t.ID, p, d.storedClaims(t.ID, p))
			for _, r := range p.Replicas {
				if c, claimed := claims[r]; claimed {
					d.setClaim(t.ID, p, r, c)
				}
			}
		}
	}
}
