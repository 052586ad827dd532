package quorum

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
)

// The texts are what released nodes send and expect, so they must not change.
func TestNodeInfoKeepsItsWireFormat(t *testing.T) {
	t.Parallel()
	features := []controller.FeatureRange{{Name: "a", Min: 0, Max: 4}, {Name: "b.version", Min: 1, Max: 2}}
	for text, info := range map[string]nodeInfo{
		"":                        {},
		"\nnew 0123456789abcdef ": {bootstrap: bootstrapState{voterList: "0123456789abcdef"}, hasBootstrap: true},
		"\nmember 01-kafka@3.77 id=with space\nrestore=none /12": {
			bootstrap:    bootstrapState{member: true, voterList: "01-kafka", clusterID: "id=with space", kafkaEnd: KafkaEnd{Epoch: 3, Offset: 77}},
			hasBootstrap: true,
			restore:      &restoreInfo{id: "none", state: "/12"},
		},
		"\nrestore=00ff":                               {restore: &restoreInfo{id: "00ff"}},
		"\nrelease=11\nrestore=00ff":                   {release: 11, restore: &restoreInfo{id: "00ff"}},
		"\nrestore=none /\nsession=9000":               {restore: &restoreInfo{id: "none", state: "/"}, session: 9 * time.Second, hasSession: true},
		"\nchallenge=ABC":                              {challenge: "ABC"},
		"\nrestore=00ff initial.1700/5\nchallenge=ABC": {restore: &restoreInfo{id: "00ff", state: "initial.1700/5"}, challenge: "ABC"},
	} {
		text = "a=0-4,b.version=1-2" + text
		info.features = features
		if got := info.encode(); got != text {
			t.Errorf("encoded %q, want %q", got, text)
		}
		if got := parseNodeInfo(text); !reflect.DeepEqual(got, info) {
			t.Errorf("%q: parsed %+v, want %+v", text, got, info)
		}
	}
}

func TestNodeInfoOfOtherReleases(t *testing.T) {
	t.Parallel()
	none := []controller.FeatureRange{}
	for text, want := range map[string]nodeInfo{
		"":               {features: none},
		"\nsession=soon": {features: none},
		"\nrestore=none\nlater=x y z\nchallenge=ABC": {features: none, restore: &restoreInfo{id: "none"}, challenge: "ABC"},
	} {
		if got := parseNodeInfo(text); !reflect.DeepEqual(got, want) {
			t.Errorf("%q: parsed %+v, want %+v", text, got, want)
		}
	}
}

func TestHelloResponseKeepsItsWireFormat(t *testing.T) {
	t.Parallel()
	const wire = "SBCL\x01\x01\x00\x00\x00\x03" + "0123456789abcdef" + "\x00\x01c" + "\x00\x11a=0-4\nchallenge=X" + "\x00\x00" + "\x01"
	response := hello{
		Purpose: purposeRaft, NodeID: 3, DirectoryID: [16]byte([]byte("0123456789abcdef")), ClusterID: "c", Member: true,
		Info: nodeInfo{features: []controller.FeatureRange{{Name: "a", Max: 4}}, challenge: "X"},
	}
	var b bytes.Buffer
	if err := response.write(&b); err != nil || b.String() != wire {
		t.Fatalf("wrote %q, error %v, want %q", b.String(), err, wire)
	}
	if got, err := readHelloResponse(&b); err != nil || !reflect.DeepEqual(got, response) {
		t.Errorf("read %+v, error %v, want %+v", got, err, response)
	}
}
