package controller

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/streambus/streambus/internal/config"
)

// A snapshot is a list of events that rebuild the image from an empty one, so it needs no format of its own. The events
// are grouped into batches whose base is the image's LastIndex. Each batch has a length prefix. A length of 0 marks the
// end, so that a truncated snapshot is detected.

const (
	snapshotChunk    = 1000    // the approximate number of events in a batch
	maxSnapshotBatch = 1 << 30 // in bytes; a topic is never split across batches
)

// WriteSnapshot writes the image.
func (img *Image) WriteSnapshot(w io.Writer) error {
	return img.write(w, snapshotWriter{secrets: true})
}

// WriteBackup is WriteSnapshot for an image that will only be passed to Restored. It omits the IDs of deleted topics, which every restore
// drops, and which can be most of a small cluster's image. Unless secrets is set, it also omits the credentials of users and links, the
// delegation tokens, and sensitive broker configs.
func WriteBackup(w io.Writer, img *Image, secrets bool) error {
	return img.write(w, snapshotWriter{secrets: secrets, omitDeletedTopics: true})
}

func (img *Image) write(w io.Writer, out snapshotWriter) error {
	out.w = bufio.NewWriter(w)
	out.base = img.lastIndex
	img.addEvents(&out)
	out.flush(true)
	out.bytes(binary.AppendUvarint(nil, 0))
	if out.err == nil {
		out.err = out.w.Flush()
	}
	return out.err
}

type snapshotWriter struct {
	w       *bufio.Writer // if nil, the events are only collected
	base    uint64
	secrets bool
	level   int16 // of streambus.version, after the events written so far
	events  []Event
	buf     []byte
	err     error

	omitDeletedTopics bool
}

func (s *snapshotWriter) add(e Event) { s.events = append(s.events, e) }

// flush writes the collected events as a batch, if there are snapshotChunk of them or all is set.
func (s *snapshotWriter) flush(all bool) {
	if s.w == nil || len(s.events) < snapshotChunk && !(all && len(s.events) > 0) {
		return
	}
	s.buf = Batch{Base: s.base, Events: s.events, level: s.level}.Encode(s.buf[:0])
	for _, e := range s.events {
		s.level = levelAfter(e, s.level)
	}
	s.events = s.events[:0]
	s.bytes(binary.AppendUvarint(nil, uint64(len(s.buf))))
	s.bytes(s.buf)
}

func (s *snapshotWriter) bytes(b []byte) {
	if s.err == nil {
		_, s.err = s.w.Write(b)
	}
}

// addEvents adds the events that build the image.
func (img *Image) addEvents(s *snapshotWriter) {
	if img.clusterID != "" {
		s.add(&ClusterCreated{ClusterID: img.clusterID})
	}
	for _, name := range slices.Sorted(maps.Keys(img.features)) {
		s.add(&FeatureChanged{Name: name, Level: img.features[name], Epoch: img.featuresEpoch})
	}
	s.add(&FeatureChanged{Epoch: img.featuresEpoch})
	for b := range img.Brokers() {
		s.add(&BrokerRegistered{Broker: *b})
		s.flush(false)
	}
	s.add(&BrokerUnregistered{ID: -1, Epoch: img.lastBrokerEpoch})
	s.add(&ProducerIDsAllocated{BrokerID: -1, BrokerEpoch: -1, Next: img.nextProducerID})
	for t := range img.Topics() {
		s.add(&TopicCreated{ID: t.ID, Name: t.Name})
		for _, p := range t.Partitions {
			s.add(&PartitionChanged{Topic: t.ID, Partition: *p})
		}
		if t.Origin != nil {
			s.add(&OriginChanged{t.ID, *t.Origin})
		}
		s.flush(false)
	}
	for key, m := range img.configs.Scan {
		r := ConfigResource{Kind: ConfigKind(key[0]), Name: key[1:]}
		if r.Kind == deletedTopicsConfig && s.omitDeletedTopics {
			continue
		}
		if r.Kind == BrokerConfig && !s.secrets {
			m = config.WithoutSecrets(m)
		}
		for _, name := range slices.Sorted(maps.Keys(m)) {
			value := m[name]
			s.add(&ConfigChanged{Resource: r, Key: name, Value: &value})
		}
		s.flush(false)
	}
	img.addSecurityEvents(s)
	img.addLinkEvents(s)
}

// addSecurityEvents adds the ACLs, SCRAM credentials, delegation tokens and quotas.
func (img *Image) addSecurityEvents(s *snapshotWriter) {
	for id, a := range img.acls.Scan {
		s.add(&ACLAdded{ID: [16]byte([]byte(id)), ACL: *a})
		s.flush(false)
	}
	if s.secrets {
		for user, credential := range img.ScramCredentials() {
			s.add(&ScramSet{user, *credential})
			s.flush(false)
		}
		for t := range img.Tokens() {
			s.add(&TokenChanged{*t})
			s.flush(false)
		}
	}
	for e, limits := range img.quotas.All() {
		for _, kind := range slices.Sorted(maps.Keys(limits)) {
			s.add(&QuotaChanged{e, kind.String(), limits[kind]})
		}
		s.flush(false)
	}
}

// ReadSnapshot reads an image that WriteSnapshot wrote. Errors wrap ErrUnreadable, which includes read errors, or
// ErrMisfit.
func ReadSnapshot(r io.Reader) (*Image, error) {
	in := bufio.NewReader(r)
	img := NewImage()
	for {
		n, err := binary.ReadUvarint(in)
		if err != nil || n > maxSnapshotBatch {
			return nil, fmt.Errorf("%w: snapshot: length %d: %v", ErrUnreadable, n, err)
		}
		if n == 0 {
			return img, nil
		}
		data, err := io.ReadAll(io.LimitReader(in, int64(n)))
		if err != nil || uint64(len(data)) < n {
			return nil, fmt.Errorf("%w: snapshot: truncated: %v", ErrUnreadable, err)
		}
		b, err := DecodeBatch(data)
		if err != nil {
			return nil, err
		}
		if img, _, err = img.Replay(b.Events); err != nil {
			return nil, err
		}
		img.lastIndex = b.Base
	}
}
