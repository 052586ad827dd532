package backup

import (
	"errors"
	"maps"
	"testing"

	"github.com/streambus/streambus/controller"
)

func TestSensitiveConfigsNeedABackupKey(t *testing.T) {
	t.Parallel()
	public := map[string]string{"log.retention.ms": "1", "leader.replication.throttled.rate": "2", "listener.name.a.ssl.truststore.location": "ca.pem"}
	all := map[string]string{
		"listener.name.a.plain.sasl.jaas.config": "secret", "listener.name.b.ssl.keystore.key": "secret", "plugin.token": "secret",
		"listener.name.a.ssl.key.password": "secret", "listener.name.a.ssl.keystore.location": "useless without its password",
	}
	maps.Copy(all, public)
	var events []controller.Event
	for name, value := range all {
		events = append(events, &controller.ConfigChanged{Resource: controller.ConfigResource{Kind: controller.BrokerConfig, Name: "1"}, Key: name, Value: &value})
	}
	image, _, err := controller.NewImage().Replay(events)
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[*Key]map[string]string{nil: public, testKey(t, "a key of sixteen bytes"): all} {
		data, err := encodeMetadata(image, key)
		if err != nil {
			t.Fatal(err)
		}
		restored, err := decodeMetadata(data, key)
		if err != nil {
			t.Fatal(err)
		}
		if got := restored.Config(controller.BrokerConfig, "1"); !maps.Equal(got, want) {
			t.Errorf("restored %v, want %v", got, want)
		}
	}
}

func TestKeyRejectsUnencryptedObjects(t *testing.T) {
	t.Parallel()
	data, err := encodeMetadata(controller.NewImage(), nil)
	if err != nil {
		t.Fatal(err)
	}
	key := testKey(t, "a key of sixteen bytes")
	if _, err := decodeMetadata(data, key); !errors.Is(err, ErrKey) {
		t.Errorf("got %v, want %v", err, ErrKey)
	}
	if _, err := decodeMetadata(data, key.AllowUnencrypted()); err != nil {
		t.Error(err)
	}
}

func TestOnlyUnencryptedMetadataOmitsCredentials(t *testing.T) {
	t.Parallel()
	key := testKey(t, "a key of sixteen bytes")
	for written, want := range map[*Key]int{nil: 1, key: 0} {
		s := newPointStore(t)
		s.rounds("C", 1, 1, 1, 2)
		data, err := encodeMetadata(s.image, written)
		s.check(err)
		s.bucket.Poke("C"+metadataFolder+timeName(onDay(1)), data)
		catalog, err := Open(t.Context(), s.store, Selection{}, key.AllowUnencrypted())
		s.check(err)
		if got, err := catalog.Summary(t.Context()); err != nil || len(got.Omissions) != want {
			t.Errorf("got %q, %v, want %d omissions", got.Omissions, err, want)
		}
	}
}
