package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// oldRound is a round of a single node as release 0.7.0 writes it. Each process leads the only log in the epoch of its own number.
type oldRound struct {
	process, at int // at is in units of ten seconds
	piece       string
}

// writeOldRounds stores rounds in the given order. Each process writes metadata in its first round, and after a jump of its clock.
func (s *pointStore) writeOldRounds(rounds []oldRound) {
	type chain struct {
		at       kafkaproto.Timestamp
		hash     tableHash
		metadata kafkaproto.Timestamp
	}
	s.bucket.Poke(clustersFolder+"C", []byte("\n"))
	chains := map[int]chain{}
	image := controller.NewImage()
	var err error
	for _, r := range rounds {
		time.Sleep(10 * time.Second)
		at := kafkaproto.Timestamp(r.at * 10_000)
		last := chains[r.process]
		if last.at == 0 || at-last.at > 50_000 {
			events := []controller.Event{&controller.PartitionChanged{Topic: kafkaproto.TopicID{1}, Partition: controller.Partition{
				Leader: 1, LeaderEpoch: kafkaproto.LeaderEpoch(r.process), Replicas: []int32{1}, ISR: []int32{1},
			}}}
			if image.ClusterID() == "" {
				events = append([]controller.Event{
					&controller.ClusterCreated{ClusterID: "C"}, &controller.BrokerRegistered{Broker: controller.Broker{ID: 1, Epoch: 1}},
					&controller.TopicCreated{ID: kafkaproto.TopicID{1}, Name: "t"},
				}, events...)
			}
			image, _, err = image.ApplyBatch(image.LastIndex()+1, 0, controller.Batch{Base: image.LastIndex(), Events: events}.Encode(nil))
			s.check(err)
			data, err := encodeMetadata(image, nil)
			s.check(err)
			s.bucket.Poke("C"+metadataFolder+timeName(at), data)
			last.metadata = at
		}
		var pieces []piece
		if r.piece != "" {
			p := put(s.T, fmt.Sprintf("0 %s epoch=%d", r.piece, r.process)).piece
			p.Topic = kafkaproto.TopicID{1}
			p.Length = 0
			pieces = append(pieces, p)
		}
		pieces = append(pieces, link{writer: uint64(r.process), previous: last.hash}.addTo(roundSummary{metadata: last.metadata, oldest: 10_000}.piece()))
		data, err := (&builder{previous: last.at, pieces: pieces}).bytes(nil)
		s.check(err)
		s.bucket.Poke(chunkName("C", at, 1, 0, true), data)
		chains[r.process] = chain{at, hashTable(pieces), last.metadata}
	}
}

func TestDisplacedRoundsOfEarlierReleases(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		rounds []oldRound
		end    kafkaproto.Offset
		gap    string
	}{
		"before the clock reaches them": {end: 100, rounds: []oldRound{{1, 1, "0-5 whole"}, {1, 2, ""}, {1, 900, "5-10"}, {1, 916, ""}, {2, 5, "5-50"}, {2, 6, "50-100"}}},
		"between new records":           {end: 100, rounds: []oldRound{{1, 1, "0-5 whole"}, {1, 10, "5-10"}, {2, 9, "5-50"}, {2, 11, "50-100"}}},
		"after the last records":        {end: 100, rounds: []oldRound{{1, 1, "0-5 whole"}, {1, 10, "0-10 whole"}, {2, 9, "5-100"}, {2, 11, ""}}},
		"a round is lost too":           {end: 100, gap: "are missing", rounds: []oldRound{{1, 1, "0-5 whole"}, {1, 10, "5-10"}, {2, 9, "5-40"}, {2, 11, "50-100"}}},
		"a clone":                       {end: 100, gap: "foreign round", rounds: []oldRound{{1, 1, "0-5 whole"}, {2, 9, "5-50"}, {1, 10, "5-60"}, {2, 11, "50-100"}}},
		"records of a former epoch":     {end: 100, gap: "are missing", rounds: []oldRound{{1, 1, "0-70 whole"}, {2, 2, "0-40 whole"}, {2, 4, "50-100"}}},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			s := newPointStore(t)
			s.writeOldRounds(c.rounds)
			catalog, err := Open(t.Context(), s.store, Selection{}, nil)
			s.check(err)
			newest, err := catalog.Point(t.Context(), time.Time{})
			s.check(err)
			pl, err := catalog.settled(t.Context(), newest, allTopics)
			s.check(err)
			id := kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1}}
			part, _ := pl.image.Partition(id)
			gaps := strings.Join(pl.gaps, "; ")
			if h := pl.logs[id]; h.end != c.end || pl.round != newest.round || part.LeaderEpoch != 2 || !strings.Contains(gaps, c.gap) || (gaps == "") != (c.gap == "") {
				t.Errorf("round %d ends at offset %d in epoch %d, with the gaps %q", pl.round, h.end, part.LeaderEpoch, gaps)
			}
			if v := s.verify(); (len(v.Problems) == 0) != (c.gap == "") {
				t.Errorf("%+v", v)
			}
		})
	}
}

// The first recovery has run for a while, so its index and its leader epochs are ahead of the second one's.
func TestEarlierRecoveryDoesNotFollowALaterOne(t *testing.T) {
	t.Parallel()
	replay := func(image *controller.Image, events ...controller.Event) *controller.Image {
		next, _, err := image.ApplyBatch(image.LastIndex()+1, 0, controller.Batch{Base: image.LastIndex(), Events: events}.Encode(nil))
		if err != nil {
			t.Fatal(err)
		}
		return next
	}
	id := kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1}}
	original := replay(controller.NewImage(), &controller.ClusterCreated{ClusterID: "C"}, &controller.TopicCreated{ID: id.Topic, Name: "t"},
		&controller.PartitionChanged{Topic: id.Topic, Partition: controller.Partition{Leader: 1, Replicas: []int32{1}, ISR: []int32{1}}})
	recoveredAt := func(at kafkaproto.Timestamp) *controller.Image {
		image, _, err := original.Recovered(controller.RecoverOptions{ID: fmt.Sprint(at), Index: 5, Survivor: 1, At: at})
		if err != nil {
			t.Fatal(err)
		}
		return image
	}
	first := recoveredAt(1000)
	p, _ := first.Partition(id)
	elected := *p
	elected.LeaderEpoch++
	later := replay(first, &controller.PartitionChanged{Topic: id.Topic, Partition: elected})
	if !follows(later, first) || follows(later, recoveredAt(2000)) {
		t.Errorf("it follows its own start: %v; the second recovery: %v", follows(later, first), follows(later, recoveredAt(2000)))
	}
}
