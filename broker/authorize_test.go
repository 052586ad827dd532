package broker

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

func TestEveryAPIDeclaresPermissions(t *testing.T) {
	for _, a := range apis {
		needs := a.needs
		valid := map[checkedBy]bool{
			notChecked:        len(needs.permissions) == 0,
			checkedByDispatch: len(needs.permissions) == 1 && needs.permissions[0].resource == kmsg.ACLResourceTypeCluster,
			checkedByHandler:  len(needs.permissions) > 0,
		}
		if !valid[needs.checks] {
			t.Errorf("the row of %s has no rule that says what a request needs: %+v", a.name, needs)
		}
	}
}

// recorder is an authorizer that records the permissions that are checked, and denies those for which denies returns
// true.
type recorder struct {
	mu      sync.Mutex
	checked map[permission]bool
	denies  func(permission) bool
	as      *security.Principal // the principal of all clients; nil means anonymous
}

func (r *recorder) subject(p *peer) *subject {
	if p.address != netip.MustParseAddr("127.0.0.1") {
		panic("a client at " + p.address.String())
	}
	if r.as != nil {
		p.principal = r.as
	}
	return nil
}

func (r *recorder) superUser(security.Principal) bool { return false }

func (r *recorder) allowsAny(of *request, need permission) bool {
	return r.allows(of.subject, need, "any")
}

func (r *recorder) allows(_ *subject, need permission, resource string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if resource == "" {
		panic("the authorizer was asked about a resource without a name")
	}
	r.checked[need] = true
	return !r.denies(need)
}

// during calls send, and returns the permissions that the handlers checked meanwhile.
func (r *recorder) during(denies func(permission) bool, send func()) map[permission]bool {
	r.mu.Lock()
	r.checked, r.denies = map[permission]bool{}, denies
	r.mu.Unlock()
	send()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.checked
}

// guarded is a request, with the errors that its response has if every permission is denied.
type guarded struct {
	req  kmsg.Request
	want []*kafkaproto.Error
}

func TestHandlersCheckDeclaredPermissions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		alice := security.User("alice")
		rec := &recorder{checked: map[permission]bool{}, denies: func(permission) bool { return false }, as: &alice}
		b := startGroups(t, func(s *brokerSetup) { s.authorizer = rec }, withConfig("auto.create.topics.enable=true", "delegation.token.secret.key=k"))
		if _, err := b.quorum.Submit(t.Context(), controller.CreateToken{Owner: security.User("bob"), Lifetime: 1e6, Renewal: 1e6}); err != nil {
			t.Fatal(err)
		}
		b.createTopic("doomed", 1)
		b.mustCommit(b.dial(), "g", "t", 0, 1)
		mustBeCode(t, "send", b.initProducer("running").send("x"), nil)
		requests := guardedRequests(b)
		for _, a := range apis {
			checked := map[permission]bool{}
			for _, g := range requests[a.key] {
				c := b.dial()
				maps.Copy(checked, rec.during(func(permission) bool { return true }, func() {
					got := errorsIn(c.receive(c.send(g.req), g.req))
					if !slices.Equal(got, codesOf(g.want)) {
						t.Errorf("%s without any right: errors %v, want %v", a.name, got, codesOf(g.want))
					}
				}))
				onCluster := func(r permission) bool { return r.resource == kmsg.ACLResourceTypeCluster }
				maps.Copy(checked, rec.during(onCluster, func() { c.receive(c.send(g.req), g.req) }))
				maps.Copy(checked, rec.during(func(permission) bool { return false }, func() { c.receive(c.send(g.req), g.req) }))
			}
			for _, need := range a.needs.permissions {
				if !checked[need] {
					t.Errorf("%s: nobody checks %v %v", a.name, need.operation, need.resource)
				}
				delete(checked, need)
			}
			if a.key == 75 {
				continue // its response always includes the authorized operations, so it checks every permission
			}
			for need := range checked {
				t.Errorf("%s: the handler checks %v %v, which its row does not name", a.name, need.operation, need.resource)
			}
		}
	})
}

func codesOf(errs []*kafkaproto.Error) []int16 {
	var codes []int16
	for _, err := range errs {
		codes = append(codes, err.Num)
	}
	return codes
}

// errorsIn lists the error codes in a response, each once.
func errorsIn(resp kmsg.Response) []int16 {
	var codes []int16
	var collect func(v reflect.Value)
	collect = func(v reflect.Value) {
		switch v.Kind() {
		case reflect.Struct:
			if code := v.FieldByName("ErrorCode"); code.IsValid() && code.Int() != 0 {
				codes = append(codes, int16(code.Int()))
			}
			for i := range v.NumField() {
				collect(v.Field(i))
			}
		case reflect.Slice:
			for i := range v.Len() {
				collect(v.Index(i))
			}
		}
	}
	collect(reflect.ValueOf(resp).Elem())
	slices.Sort(codes)
	return slices.Compact(codes)
}

// guardedRequests returns requests for each API key that together need all of its declared permissions.
func guardedRequests(b *testBroker) map[int16][]guarded {
	topic, _ := b.quorum.Image().Topic("t")
	only := func(errs ...*kafkaproto.Error) []*kafkaproto.Error { return errs }
	noTopic, noGroup, noCluster := only(kafkaproto.ErrTopicAuthorizationFailed), only(kafkaproto.ErrGroupAuthorizationFailed), only(kafkaproto.ErrClusterAuthorizationFailed)
	noTransactionalID := only(kafkaproto.ErrTransactionalIDAuthorizationFailed)

	produce, transactional := produceRequest("t", 0, batchOf("a")), produceRequest("t", 0, batchOf("a"))
	produce.Version, produce.Topics[0].TopicID, transactional.TransactionID = 13, topic.ID, ptr("tx")
	fetchByID, follower := fetchRequest("", 0, 0), fetchRequest("t", 0, 0)
	fetchByID.Version, fetchByID.Topics[0].TopicID, follower.ReplicaID = 13, topic.ID, 2
	create := metadataRequest()
	create.AllowAutoTopicCreation, create.Topics = true, []kmsg.MetadataRequestTopic{{Topic: ptr("t")}, {Topic: ptr("made")}}
	all := at(12, metadataRequest())
	all.Topics = nil
	initTransactional := initProducer(4)
	initTransactional.TransactionalID = ptr("tx")
	epoch := at(4, kmsg.NewPtrOffsetForLeaderEpochRequest())
	epoch.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1}}}}
	records := at(2, kmsg.NewPtrDeleteRecordsRequest())
	records.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{}}}}
	groups := at(5, kmsg.NewPtrDescribeGroupsRequest())
	groups.Groups = []string{"g"}
	full, change := at(2, kmsg.NewPtrAlterConfigsRequest()), at(1, kmsg.NewPtrIncrementalAlterConfigsRequest())
	for kind, name := range map[kmsg.ConfigResourceType]string{topicType: "t", groupType: "g", brokerType: "1", metricsType: "m"} {
		full.Resources = append(full.Resources, fullResource(kind, name, nil))
		change.Resources = append(change.Resources, changeConfig(kind, name, opDelete, "none", nil))
	}
	topologyText := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateRequest()
	topologyText.Group = "streams"
	deleteGroups, deleteOffsets := at(2, kmsg.NewPtrDeleteGroupsRequest()), kmsg.NewPtrOffsetDeleteRequest()
	deleteGroups.Groups, deleteOffsets.Group = []string{"other"}, "g"
	deleteOffsets.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}}

	added, addedByBroker := at(3, kmsg.NewPtrAddPartitionsToTxnRequest()), at(5, kmsg.NewPtrAddPartitionsToTxnRequest())
	added.TransactionalID, added.Topics = "tx", []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{0}}}
	addedByBroker.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{{TransactionalID: "tx"}}
	addedOffsets, ended := at(4, kmsg.NewPtrAddOffsetsToTxnRequest()), at(5, kmsg.NewPtrEndTxnRequest())
	addedOffsets.TransactionalID, addedOffsets.Group, ended.TransactionalID = "tx", "g", "tx"
	markers := at(2, kmsg.NewPtrWriteTxnMarkersRequest())
	markers.Markers = []kmsg.WriteTxnMarkersRequestMarker{{Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0}}}}}
	committed := at(5, kmsg.NewPtrTxnOffsetCommitRequest())
	committed.TransactionalID, committed.Group = "tx", "g"
	committed.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{}}}}
	describedTransactions := kmsg.NewPtrDescribeTransactionsRequest()
	describedTransactions.TransactionalIDs = []string{"running"}

	createACLs, deleteACLs := at(3, kmsg.NewPtrCreateACLsRequest()), at(3, kmsg.NewPtrDeleteACLsRequest())
	createACLs.Creations, deleteACLs.Filters = make([]kmsg.CreateACLsRequestCreation, 1), make([]kmsg.DeleteACLsRequestFilter, 1)
	createToken, describeTokens, alterQuotas, alterScram := at(3, kmsg.NewPtrCreateDelegationTokenRequest()), at(3, kmsg.NewPtrDescribeDelegationTokenRequest()), at(1, kmsg.NewPtrAlterClientQuotasRequest()), kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	createToken.OwnerPrincipalType, createToken.OwnerPrincipalName, describeTokens.Owners = ptr("User"), ptr("bob"), nil
	alterQuotas.Entries = []kmsg.AlterClientQuotasRequestEntry{{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user"}}}}
	alterScram.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{Name: "bob", Mechanism: 1, Iterations: 4096, SaltedPassword: []byte("p")}}
	noToken, unknownToken := only(kafkaproto.ErrDelegationTokenAuthorizationFailed), only(kafkaproto.ErrDelegationTokenNotFound)

	return map[int16][]guarded{
		0:  {{produce, noTopic}, {transactional, noTransactionalID}},
		1:  {{fetchRequest("t", 0, 0), noTopic}, {fetchByID, noTopic}, {follower, noTopic}},
		2:  {{listRequest(7, "t", -1), noTopic}},
		3:  {{create, noTopic}, {all, nil}},
		8:  {{b.commitRequest(8, "g", "t", 0, 1), noGroup}, {b.commitRequest(10, "g", "t", 0, 1), noGroup}},
		9:  {{b.fetchOffsetsRequest(7, "g", "t", 0), noGroup}, {b.fetchOffsetsRequest(10, "g", ""), noGroup}},
		10: {{findCoordinator(4, groupCoordinator, "g"), noGroup}, {findCoordinator(4, transactionCoordinator, "tx"), noTransactionalID}, {findCoordinator(6, shareCoordinator, "g:AAAAAAAAAAAAAAAAAAAAAQ:0"), noCluster}},
		11: {{joinRequest(9, "g", "", "range"), noGroup}},
		12: {{heartbeatRequest(4, "g", "m", 1), noGroup}},
		13: {{leaveRequest(5, "g", "m"), noGroup}},
		14: {{syncRequest(5, "g", "m", 1), noGroup}},
		15: {{groups, noGroup}},
		16: {{at(5, kmsg.NewPtrListGroupsRequest()), nil}},
		18: {{apiVersionsRequest(3), nil}},
		19: {{createRequest(7, newTopicRequest("created", 1, 1)), noTopic}},
		20: {{deleteRequest(5, "doomed"), noTopic}},
		21: {{records, noTopic}},
		22: {{initTransactional, noTransactionalID}, {initProducer(4), noCluster}},
		23: {{epoch, noTopic}},
		24: {{added, noTransactionalID}, {addedByBroker, noCluster}},
		25: {{addedOffsets, noTransactionalID}},
		26: {{ended, noTransactionalID}},
		27: {{markers, noCluster}},
		28: {{committed, noTransactionalID}},
		29: {{at(3, kmsg.NewPtrDescribeACLsRequest()), noCluster}},
		30: {{createACLs, noCluster}},
		31: {{deleteACLs, noCluster}},
		32: {{describeConfigsRequest(4, resource(topicType, "t")), noTopic}, {describeConfigsRequest(4, resource(groupType, "g")), noGroup}, {describeConfigsRequest(4, resource(brokerType, "1")), noCluster}},
		33: {{full, append(append(noTopic, noGroup...), noCluster...)}},
		34: {{moveRequest(2, "/nowhere", "t", 0), noCluster}},
		35: {{dirsRequest(5, "t"), noCluster}},
		37: {{growRequest(3, kmsg.CreatePartitionsRequestTopic{Topic: "t", Count: 1}), noTopic}},
		38: {{createToken, noToken}},
		39: {{at(2, kmsg.NewPtrRenewDelegationTokenRequest()), unknownToken}},
		40: {{at(2, kmsg.NewPtrExpireDelegationTokenRequest()), unknownToken}},
		41: {{describeTokens, nil}},
		42: {{deleteGroups, noGroup}},
		43: {{electRequest(2, 0, elections("t", 0)), noCluster}},
		44: {{change, append(append(noTopic, noGroup...), noCluster...)}},
		45: {{at(1, kmsg.NewPtrAlterPartitionAssignmentsRequest()), noCluster}},
		46: {{kmsg.NewPtrListPartitionReassignmentsRequest(), noCluster}},
		47: {{deleteOffsets, noGroup}},
		48: {{at(1, kmsg.NewPtrDescribeClientQuotasRequest()), noCluster}},
		49: {{alterQuotas, noCluster}},
		50: {{kmsg.NewPtrDescribeUserSCRAMCredentialsRequest(), noCluster}},
		51: {{alterScram, noCluster}},
		55: {{quorumRequest(2, "__cluster_metadata", 0), noCluster}},
		57: {{updateFeatures(2, featureUpdate("kraft.version", 1, 1)), noCluster}},
		60: {{at(2, kmsg.NewPtrDescribeClusterRequest()), nil}},
		61: {{producersRequest("t", 0), noTopic}},
		64: {{&kmsg.UnregisterBrokerRequest{BrokerID: 9}, noCluster}},
		65: {{describedTransactions, noTransactionalID}},
		66: {{at(2, kmsg.NewPtrListTransactionsRequest()), nil}},
		68: {{beatRequest(1, "consumers", "m", 0, "t"), noGroup}},
		69: {{describeConsumersRequest(1, "consumers"), noGroup}},
		74: {{at(1, kmsg.NewPtrListConfigResourcesRequest()), noCluster}},
		75: {{describeRequest(10, "t"), noTopic}, {describeRequest(10), nil}},
		76: {{&kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "sharers", MemberID: "m", SubscribedTopicNames: []string{"t"}}, noGroup}},
		77: {{&kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: []string{"sharers"}}, noGroup}},
		78: {{&kmsg.ShareFetchRequest{Version: 2, GroupID: ptr("sharers"), MemberID: ptr("m"), Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID: topic.ID, Partitions: make([]kmsg.ShareFetchRequestTopicPartition, 1),
		}}}, noGroup}},
		79: {{&kmsg.ShareAcknowledgeRequest{Version: 2, GroupID: ptr("sharers"), MemberID: ptr("m"), ShareSessionEpoch: -1, Topics: []kmsg.ShareAcknowledgeRequestTopic{{
			TopicID: topic.ID, Partitions: make([]kmsg.ShareAcknowledgeRequestTopicPartition, 1),
		}}}, noGroup}},
		80: {{&kmsg.AddRaftVoterRequest{Version: 1, VoterID: 9}, noCluster}},
		81: {{&kmsg.RemoveRaftVoterRequest{VoterID: 9}, noCluster}},
		83: {{&kmsg.InitializeShareGroupStateRequest{GroupID: "sharers", Topics: []kmsg.InitializeShareGroupStateRequestTopic{{
			Partitions: make([]kmsg.InitializeShareGroupStateRequestTopicPartition, 1),
		}}}, noCluster}},
		84: {{&kmsg.ReadShareGroupStateRequest{GroupID: "sharers", Topics: []kmsg.ReadShareGroupStateRequestTopic{{
			Partitions: make([]kmsg.ReadShareGroupStateRequestTopicPartition, 1),
		}}}, noCluster}},
		85: {{&kmsg.WriteShareGroupStateRequest{GroupID: "sharers", Topics: []kmsg.WriteShareGroupStateRequestTopic{{
			Partitions: make([]kmsg.WriteShareGroupStateRequestTopicPartition, 1),
		}}}, noCluster}},
		86: {{&kmsg.DeleteShareGroupStateRequest{GroupID: "sharers", Topics: []kmsg.DeleteShareGroupStateRequestTopic{{
			Partitions: make([]kmsg.DeleteShareGroupStateRequestTopicPartition, 1),
		}}}, noCluster}},
		87: {{&kmsg.ReadShareGroupStateSummaryRequest{GroupID: "sharers", Topics: []kmsg.ReadShareGroupStateSummaryRequestTopic{{
			Partitions: make([]kmsg.ReadShareGroupStateSummaryRequestTopicPartition, 1),
		}}}, noCluster}},
		88: {{streamsBeat(1, "streams", "m", 0), noGroup}},
		89: {{describeStreamsRequest(1, "streams"), noGroup}},
		90: {{&kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{
			GroupID: "sharers", Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: "t", Partitions: []int32{0}}},
		}}}, noGroup}},
		91: {{&kmsg.AlterShareGroupOffsetsRequest{GroupID: "sharers", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
			Topic: "t", Partitions: make([]kmsg.AlterShareGroupOffsetsRequestTopicPartition, 1),
		}}}, noGroup}},
		92: {{&kmsg.DeleteShareGroupOffsetsRequest{GroupID: "sharers", Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: "t"}}}, noGroup}},
		93: {{topologyText, noGroup}},
		94: {{&kmsg.UnregisterControllerRequest{ControllerID: 9}, noCluster}},
	}
}

func TestListingsOmitUnauthorizedResources(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rec := &recorder{checked: map[permission]bool{}, denies: func(permission) bool { return false }}
		b := startGroups(t, func(s *brokerSetup) { s.authorizer = rec })
		c := b.dial()
		b.mustCommit(c, "g", "t", 0, 1)
		rec.during(func(need permission) bool { return need != describeGroup }, func() {
			all := at(12, metadataRequest())
			all.Topics = nil
			if resp := roundTrip[*kmsg.MetadataResponse](c, all); len(resp.Topics) != 0 {
				t.Errorf("Metadata of all topics has %d", len(resp.Topics))
			}
			if resp := roundTrip[*kmsg.DescribeTopicPartitionsResponse](c, describeRequest(10)); len(resp.Topics) != 0 {
				t.Errorf("DescribeTopicPartitions of all topics has %d", len(resp.Topics))
			}
			if resp := roundTrip[*kmsg.OffsetFetchResponse](c, b.fetchOffsetsRequest(8, "g", "")); resp.Groups[0].ErrorCode != 0 || len(resp.Groups[0].Topics) != 0 {
				t.Errorf("OffsetFetch of all offsets: %+v", resp.Groups[0])
			}
			if resp := roundTrip[*kmsg.ListGroupsResponse](c, at(5, kmsg.NewPtrListGroupsRequest())); len(resp.Groups) != 1 {
				t.Errorf("ListGroups has %d groups, want the one that may be described", len(resp.Groups))
			}
			cluster := kmsg.NewPtrDescribeClusterRequest()
			cluster.IncludeClusterAuthorizedOperations = true
			if resp := roundTrip[*kmsg.DescribeClusterResponse](c, cluster); resp.ClusterAuthorizedOperations != 0 {
				t.Errorf("DescribeCluster tells operations %b", resp.ClusterAuthorizedOperations)
			}
		})
	})
}
