package controller

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

func numberedTopic(n int) (id kafkaproto.TopicID) {
	binary.BigEndian.PutUint64(id[:], uint64(n)+1000)
	return id
}

func creationOf(n int) []Event {
	return []Event{
		&TopicCreated{ID: numberedTopic(n), Name: fmt.Sprint("topic", n)},
		&PartitionChanged{Topic: numberedTopic(n), Partition: Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}},
	}
}

// afterDeleting creates the numbered topics from first up to end, and deletes them with one command.
func afterDeleting(t *testing.T, img *Image, first, end int) *Image {
	t.Helper()
	var created []Event
	var command DeleteTopics
	for n := first; n < end; n++ {
		created = append(created, creationOf(n)...)
		command.Topics = append(command.Topics, DeleteTopic{ID: numberedTopic(n)})
	}
	img, _, err := img.Replay(created)
	if err != nil {
		t.Fatal(err)
	}
	m := NewMachine(img, Defaults{})
	if err := m.Replay(m.Step(time.Time{}, Input{Command: command}).Records); err != nil {
		t.Fatal(err)
	}
	return m.Image()
}

func TestImageRemembersTheLatestDeletedTopics(t *testing.T) {
	t.Parallel()
	img, _, err := NewImage().Replay(firstReleaseCluster())
	if err != nil {
		t.Fatal(err)
	}
	img = afterDeleting(t, img, 0, 3)
	if deleted := DeletedTopics(img); len(deleted) != 3 {
		t.Fatalf("deleted topics: %v", deleted)
	}
	img = afterDeleting(t, img, 3, maxDeletedTopics+2)
	if deleted := DeletedTopics(img); len(deleted) != maxDeletedTopics || deleted[numberedTopic(1)] || !deleted[numberedTopic(2)] {
		t.Errorf("%d deleted topics, which are not the latest", len(deleted))
	}

	mirrored, _, err := img.Replay(creationOf(5))
	if err != nil || DeletedTopics(mirrored)[numberedTopic(5)] {
		t.Errorf("a topic that exists again counts as deleted, error %v", err)
	}
	restored, err := img.Restored(RestoreOptions{})
	if err != nil || len(DeletedTopics(restored)) > 0 {
		t.Errorf("a restored image has deleted topics, error %v", err)
	}
}

func TestBackupOmitsDeletedTopics(t *testing.T) {
	t.Parallel()
	before, _, err := NewImage().Replay(firstReleaseCluster())
	if err != nil {
		t.Fatal(err)
	}
	var backup, want bytes.Buffer
	if err := WriteBackup(&backup, afterDeleting(t, before, 0, 100), true); err != nil {
		t.Fatal(err)
	}
	if err := before.WriteSnapshot(&want); err != nil || !bytes.Equal(backup.Bytes(), want.Bytes()) {
		t.Errorf("the backup has %d bytes, and the snapshot before the deletions %d; error %v", backup.Len(), want.Len(), err)
	}
}
