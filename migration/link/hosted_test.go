package link_test

// A hosted service may hide topics, offer old API versions, or keep offsets elsewhere than in __consumer_offsets.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// hostedSource is one node. Links reach it through a proxy that edits its responses.
type hostedSource struct {
	*cluster
	access *operations.LinkAccess
	edit   atomic.Pointer[func(kmsg.Response)]
}

func startHosted(t *testing.T) *hostedSource {
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = proxy.Close() })
	c, address := startWithListener(t, embedded.Options{Topics: map[string]int{topic: 1, "stays": 1}}, proxy.Addr().String())
	c.local = c.client()
	c.admin = kadm.NewClient(c.local)
	h := &hostedSource{cluster: c, access: &operations.LinkAccess{Bootstrap: []string{proxy.Addr().String()}}}
	h.respond(func(kmsg.Response) {})
	go func() {
		for client, err := proxy.Accept(); err == nil; client, err = proxy.Accept() {
			go h.serve(client, address)
		}
	}()
	return h
}

func (h *hostedSource) respond(edit func(kmsg.Response)) { h.edit.Store(&edit) }

func readFrame(from io.Reader) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(from, size[:]); err != nil {
		return nil, err
	}
	frame := make([]byte, binary.BigEndian.Uint32(size[:]))
	_, err := io.ReadFull(from, frame)
	return frame, err
}

func writeFrame(to io.Writer, frame []byte) {
	_, _ = to.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)) // the next read fails too
}

func (h *hostedSource) serve(client net.Conn, address string) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	for request, err := readFrame(client); err == nil; request, err = readFrame(client) {
		writeFrame(server, request)
		response, err := readFrame(server)
		if err != nil {
			return
		}
		switch key := kmsg.Key(binary.BigEndian.Uint16(request)); key {
		case kmsg.Metadata, kmsg.OffsetFetch, kmsg.ApiVersions:
			resp := key.Response()
			resp.SetVersion(int16(binary.BigEndian.Uint16(request[2:])))
			header := 4
			if resp.IsFlexible() && key != kmsg.ApiVersions {
				header++
			}
			if resp.ReadFrom(response[header:]) == nil {
				(*h.edit.Load())(resp)
				response = resp.AppendTo(slices.Clone(response[:header]))
			}
		}
		writeFrame(client, response)
	}
}

func hideInternalTopics(resp kmsg.Response) {
	if m, ok := resp.(*kmsg.MetadataResponse); ok {
		for i, t := range m.Topics {
			if t.IsInternal {
				m.Topics[i] = kmsg.MetadataResponseTopic{Topic: t.Topic, ErrorCode: kerr.UnknownTopicOrPartition.Code}
			}
		}
	}
}

// editOffsets edits the topics of each group in OffsetFetch responses.
func editOffsets(edit func(*kmsg.OffsetFetchResponseGroup)) func(kmsg.Response) {
	return func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.OffsetFetchResponse); ok {
			for i := range r.Groups {
				edit(&r.Groups[i])
			}
		}
	}
}

func TestForwardingIsRejectedIfTheSourceHidesInternalTopics(t *testing.T) {
	t.Parallel()
	source, standby := startHosted(t), startCluster(t, 1)
	source.respond(hideInternalTopics)
	create := operations.LinkRequest{Op: "create", Mode: "forwarding", Source: source.access, DryRun: true}
	standby.accepts(create) // the source has not created them yet

	source.produce(source.local, "a=1 b=2")
	source.commit("readers", 1)
	_, err := standby.command(create)
	wantError(t, err, "the source hides __consumer_offsets, as")
	wantError(t, err, "use --mode standby")
	source.beginTransaction("")
	_, err = standby.command(create)
	wantError(t, err, "hides __consumer_offsets and __transaction_state")

	standby.accepts(operations.LinkRequest{Op: "create", Mode: "standby", Source: source.access})
	_, err = standby.command(operations.LinkRequest{Op: "alter", Mode: "forwarding"})
	wantError(t, err, "the source hides")
	standby.switchover()
	standby.awaitOffset("readers", 1)
}

func TestExistingLinkReportsHiddenInternalTopics(t *testing.T) {
	t.Parallel()
	for name, use := range map[string]func(source, standby *cluster){
		"direct group": func(source, _ *cluster) { source.commit("readers", 0) },
		"forwarded lookup": func(_, standby *cluster) {
			testwait.NoError(standby.t, func() error {
				send[kmsg.Response](standby, &kmsg.FindCoordinatorRequest{CoordinatorKey: "readers"})
				return standby.describes("the source hides")
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source, standby := startHosted(t), startCluster(t, 1)
			source.respond(hideInternalTopics)
			standby.forwardTo(source.access)
			use(source.cluster, standby)
			standby.awaitDescribed("the source hides __consumer_offsets")
			must(t, standby.describes("HidesInternalTopics:true"))
			for _, dryRun := range []bool{true, false} {
				_, err := standby.commandWhenReady(operations.LinkRequest{Op: "switch", Force: true, DryRun: dryRun})
				wantError(t, err, "`streambus link delete link --delete-mirrors`, and create the link with --mode standby")
			}
			source.respond(func(kmsg.Response) {})
			standby.awaitDescribed("HidesInternalTopics:false")
		})
	}
}

func TestSwitchComparesOffsetFetchWithTheMirror(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"forwarding", "paired"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			source, standby := startHosted(t), startCluster(t, 1)
			source.commit("readers", 0)
			source.commit("others", 0)
			create := operations.LinkRequest{Op: "create", Mode: mode, Source: source.access}
			if mode == "paired" {
				create.Back = standby.access()
			}
			standby.accepts(create)
			source.respond(editOffsets(func(g *kmsg.OffsetFetchResponseGroup) {
				if g.Group == "readers" {
					g.Topics[0].Partitions[0].Offset = 60
				}
			}))
			const differs = "the mirror of __consumer_offsets lacks, for the groups readers, which"
			standby.awaitSwitchRejected(differs)
			_, err := standby.commandWhenReady(operations.LinkRequest{Op: "switch", DryRun: true})
			wantError(t, err, differs)

			source.respond(editOffsets(func(g *kmsg.OffsetFetchResponseGroup) { g.ErrorCode = kerr.GroupAuthorizationFailed.Code }))
			standby.awaitSwitchRejected("cannot compare the groups' offsets")

			source.respond(func(kmsg.Response) {})
			must(t, standby.recopy(kafkaproto.OffsetsTopic, false))
			testwait.NoError(t, standby.comparesOffsets)
		})
	}
}

// comparesOffsets returns the objections of a dry run that concern the groups' offsets. It disregards direct clients.
func (c *cluster) comparesOffsets() error {
	resp, err := c.commandWhenReady(operations.LinkRequest{Op: "switch", DryRun: true, Force: true})
	if err == nil && slices.ContainsFunc(resp.Notes, offsetsObjection.MatchString) {
		err = fmt.Errorf("%q", resp.Notes)
	}
	return err
}

var offsetsObjection = regexp.MustCompile("committed offsets|groups' offsets")

func TestOffsetComparisonToleratesChangesAndExcludedTopics(t *testing.T) {
	t.Parallel()
	source, standby := startHosted(t), startCluster(t, 3)
	commit := func(group, name string, at int64) error {
		var offsets kadm.Offsets
		offsets.AddOffset(name, 0, at, -1)
		return source.admin.CommitAllOffsets(t.Context(), group, offsets)
	}
	source.commit("idle", 5)
	source.commit("busy", 0)
	must(t, commit("excluded", "stays", 1))
	standby.accepts(operations.LinkRequest{Op: "create", Mode: "forwarding", Source: source.access, Settings: operations.LinkSettings{ExcludeTopics: "stays"}})
	testwait.NoError(t, standby.comparesOffsets)

	source.commit("expiring", 1)
	var changes atomic.Int64
	source.respond(editOffsets(func(g *kmsg.OffsetFetchResponseGroup) { // the response is outdated when it arrives
		var err error
		switch g.Group {
		case "busy":
			err = commit(g.Group, topic, changes.Add(1))
		case "expiring":
			_, err = source.admin.DeleteGroup(t.Context(), g.Group)
			err = errors.Join(err, commit(g.Group, "stays", 1))
		case "excluded":
			g.Topics[0].Partitions[0].Offset = 60
		}
		if err != nil && t.Context().Err() == nil {
			t.Error(err)
		}
	}))
	must(t, standby.comparesOffsets())
	must(t, equal(changes.Load(), 1)) // the first attempt has passed
}

func TestSourceWithOldFetchVersionGetsARemedy(t *testing.T) {
	t.Parallel()
	source, standby := startHosted(t), startCluster(t, 1)
	source.respond(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.ApiVersionsResponse); ok {
			for i, k := range r.ApiKeys {
				if kmsg.Key(k.ApiKey) == kmsg.Fetch {
					r.ApiKeys[i].MaxVersion = 12
				}
			}
		}
	})
	_, err := standby.command(operations.LinkRequest{Op: "create", Mode: "standby", Source: source.access})
	wantError(t, err, "Fetch only up to version 12")
	wantError(t, err, "MirrorMaker 2")
}
