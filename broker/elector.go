package broker

import (
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension/electionpreview"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// elector sends one request's elections to the controller, and repeats them while they wait for the replicas' log reports.
type elector struct {
	server        *Server
	request       *request
	timeoutMillis int32 // request.timeout.ms if it is not positive
}

// preview serves extension.ElectionPreview. It waits for the same log reports as the election.
func (e elector) preview(body []byte) ([]byte, error) {
	var req electionpreview.Request
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("malformed election preview request: %w", err)
	}
	if len(req.Partitions) > electionpreview.MaxPartitions {
		return nil, kafkaproto.ErrInvalidRequest.With("an election preview may name at most %d partitions", electionpreview.MaxPartitions)
	}
	var command controller.PreviewUncleanElections
	for _, p := range req.Partitions {
		if e.request.authorize(describeTopic, p.Topic) != nil {
			return nil, kafkaproto.ErrTopicAuthorizationFailed.With("DESCRIBE permission on topic %s is required", p.Topic)
		}
		t, ok := e.server.quorum.Image().Topic(p.Topic)
		if !ok {
			return nil, kafkaproto.ErrUnknownTopicOrPartition.With("topic %s does not exist", p.Topic)
		}
		command.Partitions = append(command.Partitions, kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(p.Partition)})
	}
	var previews []controller.ElectionPreview
	var err error
	finished := e.repeatWhilePending(func(remainingMillis int32) bool {
		previews, err = submit[[]controller.ElectionPreview](e.server, command, remainingMillis)
		return slices.ContainsFunc(previews, func(p controller.ElectionPreview) bool { return p.Pending })
	})
	if err != nil {
		return nil, err
	}
	if !finished {
		return nil, controller.ErrElectionPending
	}
	var resp electionpreview.Response
	for _, p := range previews {
		resp.Leaders = append(resp.Leaders, p.Leader)
	}
	return json.Marshal(resp)
}

// elect submits the command, and resubmits it for the partitions whose election is pending. If a retry fails, those
// partitions keep their pending error, so that the results of the others are not lost.
func (e elector) elect(command controller.ElectLeaders) (results []controller.ElectLeadersResult, err error) {
	var pending []*controller.ElectedLeader // point into results, in the order of command
	e.repeatWhilePending(func(remainingMillis int32) bool {
		latest, failure := submit[[]controller.ElectLeadersResult](e.server, command, remainingMillis)
		if pending == nil {
			results, err = latest, failure
		}
		for _, a := range latest {
			for _, p := range a.Partitions {
				if len(pending) == 0 {
					break
				}
				if pending[0].Err = p.Err; errors.Is(p.Err, kafkaproto.ErrElectionNotNeeded) {
					pending[0].Err = nil // the log reports have already triggered the election
				}
				pending = pending[1:]
			}
		}
		command.Topics, pending = pendingElections(results)
		return failure == nil && len(pending) > 0
	})
	return results, err
}

func pendingElections(results []controller.ElectLeadersResult) (topics []controller.ElectLeadersTopic, pending []*controller.ElectedLeader) {
	for _, a := range results {
		topic := controller.ElectLeadersTopic{Name: a.Name}
		for i, p := range a.Partitions {
			if kafkaproto.Code(p.Err) == kafkaproto.Code(controller.ErrElectionPending) {
				topic.Partitions = append(topic.Partitions, p.Partition)
				pending = append(pending, &a.Partitions[i])
			}
		}
		if len(topic.Partitions) > 0 {
			topics = append(topics, topic)
		}
	}
	return topics, pending
}

// repeatWhilePending calls attempt until it is no longer pending. It returns false if the timeout expires or the
// connection closes first.
func (e elector) repeatWhilePending(attempt func(remainingMillis int32) (pending bool)) bool {
	const pause = 100 * time.Millisecond
	remaining := time.Duration(e.timeoutMillis) * time.Millisecond
	if e.timeoutMillis <= 0 {
		remaining = e.server.config.Duration("request.timeout.ms")
	}
	clock := e.server.env.Clock
	deadline := clock.Now().Add(remaining)
	for attempt(int32(remaining.Milliseconds())) {
		if !env.Sleep(e.request.ctx, clock, pause) {
			return false
		}
		if remaining = deadline.Sub(clock.Now()); remaining < pause {
			return false
		}
	}
	return true
}
