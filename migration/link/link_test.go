package link

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/badbatch"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/security"
)

func TestPartialLinkGrantsAccessOnlyToMirrors(t *testing.T) {
	s, err := newSettings(operations.LinkSettings{Rename: "eu.", Groups: "billing|audit"})
	if err != nil {
		t.Fatal(err)
	}
	const literal, prefixed = kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed
	const topic, group = kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup
	for a, want := range map[security.ACL]string{
		{Resource: topic, Name: "*", Pattern: literal}:                                         "eu.orders eu.users",
		{Resource: topic, Name: "ord", Pattern: prefixed}:                                      "eu.orders",
		{Resource: topic, Name: "ord", Pattern: literal}:                                       "",
		{Resource: group, Name: "billing", Pattern: literal}:                                   "billing",
		{Resource: group, Name: "billing-2", Pattern: literal}:                                 "",
		{Resource: group, Name: "billing", Pattern: prefixed}:                                  "",
		{Resource: group, Name: "*", Pattern: literal, Permission: kmsg.ACLPermissionTypeDeny}: "*",
		{Resource: kmsg.ACLResourceTypeCluster, Name: security.TheCluster, Pattern: literal}:   "",
	} {
		var names []string
		for _, local := range s.localACLs(a, []string{"eu.orders", "eu.users"}) {
			if names = append(names, local.Name); local.Pattern != literal {
				t.Errorf("%v becomes %v", &a, &local)
			}
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%v is for %q, want %q", &a, got, want)
		}
	}
}

// Another leader may have a shorter tail, or read it in different chunks. TOPIC.lost detects duplicates only if the
// batches are identical.
func TestLostBatchesAreDeterministic(t *testing.T) {
	var batches [][]byte
	for i := range 3 {
		b := kafkaproto.NewBuilder()
		b.BaseOffset, b.LeaderEpoch, b.ProducerID, b.Transactional = kafkaproto.Offset(100+10*i), 3, kafkaproto.ProducerID(i), i > 0
		b.Append(kafkaproto.Record{Value: fmt.Append(nil, "v", i)})
		batch, _ := b.Batch()
		batches = append(batches, batch)
	}
	whole := lostRewriter{from: 100, aborted: []log.AbortedTxn{{Producer: 1, First: 110, Last: 130}}}
	inParts := whole
	all, err := whole.rewrite(slices.Concat(batches...))
	var parts []byte
	var got []string
	for _, b := range batches {
		part, _ := inParts.rewrite(b)
		if parts = append(parts, part...); len(part) > 0 {
			err = errors.Join(err, kafkaproto.Records(part, func(r kafkaproto.Record) error {
				got = append(got, fmt.Sprintf("%d %s %s", kafkaproto.Batch(part).LastSequence(), r.Value, r.Headers))
				return nil
			}))
		}
	}
	want := []string{"0 v0 [{streambus.lost.offset 100}]", "20 v2 [{streambus.lost.offset 120} {streambus.lost.transaction 2}]"}
	if err != nil || !slices.Equal(all, parts) || !slices.Equal(got, want) {
		t.Errorf("%v; the same bytes: %v; records %q", err, slices.Equal(all, parts), got)
	}
}

func TestUnreadableBatchIsSavedWholeAsALostRecord(t *testing.T) {
	for name, bad := range badbatch.Unreadable(5) {
		var rewriter lostRewriter
		out, err := rewriter.rewrite(bad)
		if err != nil {
			t.Fatal(name, err)
		}
		err = kafkaproto.Records(out, func(r kafkaproto.Record) error {
			if !slices.Equal(r.Value, bad) || fmt.Sprintf("%s", r.Headers) != "[{streambus.lost.unreadable 3} {streambus.lost.offset 0}]" {
				t.Errorf("%s: saved %+v", name, r)
			}
			return nil
		})
		if b := kafkaproto.Batch(out); err != nil || b.NumRecords() != 1 || b.LastSequence() != badbatch.Offsets-1 {
			t.Errorf("%s: %d records up to sequence %d, %v", name, b.NumRecords(), b.LastSequence(), err)
		}
	}
}

// The Service has no dependencies, so it panics if it executes any request.
func FuzzUnauthorizedRequestsDoNothing(f *testing.F) {
	for op := range operationsByName() {
		f.Add([]byte(`{"op":"` + op + `","name":"l","source":{"password":"secret"}}`))
	}
	f.Add([]byte(`{"op":"secret`))
	f.Fuzz(func(t *testing.T, body []byte) {
		_, err := (&Service{}).Serve(t.Context(), body, func(kmsg.ACLOperation, string) error { return kafkaproto.ErrClusterAuthorizationFailed }, nil)
		if !errors.Is(err, errMalformed) && !errors.Is(err, kafkaproto.ErrClusterAuthorizationFailed) {
			t.Error(err)
		}
	})
}

// A principal with Alter on the cluster could otherwise become a superuser.
func TestUserImportRequiresPermissionForEveryUser(t *testing.T) {
	rejections := map[string]error{"root": kafkaproto.ErrClusterAuthorizationFailed}
	_, err := (&Service{}).Serve(t.Context(), []byte(`{"op":"users","users":[{"name":"bob"},{"name":"root"}]}`),
		func(kmsg.ACLOperation, string) error { return nil }, func(name string) error { return rejections[name] })
	if !errors.Is(err, rejections["root"]) {
		t.Error(err)
	}
}

func TestTopicsWithoutIDsAreRejected(t *testing.T) {
	partitions := make([]kmsg.MetadataResponseTopicPartition, 1)
	topics := []kmsg.MetadataResponseTopic{{Topic: new("a"), Partitions: partitions, AuthorizedOperations: -1}, {Topic: new("b"), Partitions: partitions}}
	var p plan
	wanted := (&source{}).selectTopics(controller.NewImage(), topics, &peerState{}, &p)
	if len(wanted) > 0 || !slices.Equal(p.rejected, []error{errNoTopicIDs}) {
		t.Errorf("selected %v, rejected %v", wanted, p.rejected)
	}
}

func TestFailedLoginIsNoRetiredSource(t *testing.T) {
	for err, want := range map[error]bool{&net.OpError{Op: "dial"}: true, &net.OpError{Op: "remote error"}: false, kerr.SaslAuthenticationFailed: false} {
		if isGone(err) != want {
			t.Errorf("%#v: want %v", err, want)
		}
	}
}
