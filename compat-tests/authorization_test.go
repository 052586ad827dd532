package compat

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Every request that clients may send, by users who each have one right: testdata/authorization.txt has Apache Kafka's answers
// (-record-transcripts).

// authorizationRequests are NAME VERSION JSON. Topics, groups and transactional ids that begin with mine- are those that the users' ACLs are about.
// $topics stands for four topics: one of each kind, there and missing. With ids in place of names they are filled in. What changes something is
// asked of what does not exist, or only validated, so that all users find the same.
const authorizationRequests = `
Produce 12 {"Acks":-1,"TimeoutMillis":5000,"Topics":$topics{"Partitions":[{"Records":"$corrupt"}]}}
Produce 13 {"Acks":-1,"TimeoutMillis":5000,"Topics":$topics{"Partitions":[{"Records":"$corrupt"}]}}
Produce 12 {"TransactionID":"mine-tx","Acks":-1,"TimeoutMillis":5000,"Topics":$topics{"Partitions":[{"Records":"$transactional"}]}}
Produce 12 {"TransactionID":"other-tx","Acks":-1,"TimeoutMillis":5000,"Topics":$topics{"Partitions":[{"Records":"$transactional"}]}}
Fetch 12 {"ReplicaID":-1,"MaxBytes":1000,"SessionEpoch":-1,"Topics":$topics{"Partitions":[{"CurrentLeaderEpoch":-1,"LastFetchedEpoch":-1,"LogStartOffset":-1,"PartitionMaxBytes":1000}]}}
Fetch 17 {"ReplicaState":{"ID":-1,"Epoch":-1},"MaxBytes":1000,"SessionEpoch":-1,"Topics":$topics{"Partitions":[{"CurrentLeaderEpoch":-1,"LastFetchedEpoch":-1,"LogStartOffset":-1,"PartitionMaxBytes":1000}]}}
Fetch 12 {"ReplicaID":1,"MaxBytes":1000,"SessionEpoch":-1,"Topics":$topics{"Partitions":[{"LogStartOffset":-1,"PartitionMaxBytes":1000}]}}
ListOffsets 9 {"ReplicaID":-1,"Topics":$topics{"Partitions":[{"CurrentLeaderEpoch":-1,"Timestamp":-1}]}}
Metadata 9 {"Topics":$topics{},"AllowAutoTopicCreation":false,"IncludeClusterAuthorizedOperations":true,"IncludeTopicAuthorizedOperations":true}
Metadata 9 {"Topics":[{"Topic":"__consumer_offsets"},{"Topic":"mine/wrong"},{"Topic":"other/wrong"}],"AllowAutoTopicCreation":false,"IncludeTopicAuthorizedOperations":true}
Metadata 12 {"Topics":$ids{},"IncludeTopicAuthorizedOperations":true}
Metadata 13 {"Topics":null,"IncludeTopicAuthorizedOperations":true}
OffsetCommit 9 {"Group":"mine-group","Generation":-1,"Topics":$topics{"Partitions":[{"Offset":5}]}}
OffsetCommit 10 {"Group":"mine-group","Generation":-1,"Topics":$topics{"Partitions":[{"Offset":5}]}}
OffsetCommit 9 {"Group":"other-group","Generation":-1,"Topics":$topics{"Partitions":[{"Offset":5}]}}
OffsetFetch 9 {"Groups":[{"Group":"mine-group","MemberEpoch":-1,"Topics":$topics{"Partitions":[0]}},{"Group":"other-group","MemberEpoch":-1,"Topics":$topics{"Partitions":[0]}}]}
OffsetFetch 10 {"Groups":[{"Group":"mine-group","MemberEpoch":-1,"Topics":$topics{"Partitions":[0]}}]}
OffsetFetch 9 {"Groups":[{"Group":"mine-group","MemberEpoch":-1,"Topics":null},{"Group":"other-group","MemberEpoch":-1,"Topics":null}]}
OffsetFetch 7 {"Group":"mine-group","Topics":$topics{"Partitions":[0]}}
FindCoordinator 6 {"CoordinatorKeys":["mine-group","other-group"]}
FindCoordinator 6 {"CoordinatorType":1,"CoordinatorKeys":["mine-tx","other-tx"]}
FindCoordinator 2 {"CoordinatorKey":"other-group"}
JoinGroup 9 {"Group":"mine-new","SessionTimeoutMillis":10000,"RebalanceTimeoutMillis":10000,"ProtocolType":"consumer","Protocols":[{"Name":"range","Metadata":""}]}
JoinGroup 9 {"Group":"other-new","SessionTimeoutMillis":10000,"RebalanceTimeoutMillis":10000,"ProtocolType":"consumer","Protocols":[{"Name":"range","Metadata":""}]}
Heartbeat 4 {"Group":"mine-none","MemberID":"x"}
LeaveGroup 5 {"Group":"mine-none","Members":[{"MemberID":"x"}]}
SyncGroup 5 {"Group":"mine-none","MemberID":"x"}
DescribeGroups 6 {"Groups":["mine-group","other-group","mine-none"],"IncludeAuthorizedOperations":true}
ListGroups 5 {}
ApiVersions 0 {}
CreateTopics 7 {"ValidateOnly":true,"TimeoutMillis":5000,"Topics":[{"Topic":"mine-made","NumPartitions":1,"ReplicationFactor":1},{"Topic":"other-made","NumPartitions":1,"ReplicationFactor":1},{"Topic":"mine-orders","NumPartitions":1,"ReplicationFactor":1}]}
DeleteTopics 5 {"TimeoutMillis":5000,"TopicNames":["mine-absent","other-absent"]}
DeleteTopics 6 {"TimeoutMillis":5000,"Topics":[{"Topic":"mine-absent"},{"Topic":"other-absent"},{"TopicID":[1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16]}]}
DeleteRecords 2 {"TimeoutMillis":5000,"Topics":$topics{"Partitions":[{"Offset":0}]}}
InitProducerId 5 {"TransactionalID":"mine-tx2","TransactionTimeoutMillis":60000,"ProducerID":-1,"ProducerEpoch":-1}
InitProducerId 5 {"TransactionalID":"other-tx2","TransactionTimeoutMillis":60000,"ProducerID":-1,"ProducerEpoch":-1}
InitProducerId 5 {"TransactionTimeoutMillis":60000,"ProducerID":-1,"ProducerEpoch":-1}
OffsetForLeaderEpoch 4 {"ReplicaID":-1,"Topics":$topics{"Partitions":[{"CurrentLeaderEpoch":-1,"LeaderEpoch":0}]}}
AddPartitionsToTxn 3 {"TransactionalID":"mine-tx","ProducerID":99999,"Topics":$topics{"Partitions":[0]}}
AddPartitionsToTxn 3 {"TransactionalID":"mine-tx","ProducerID":99999,"Topics":[{"Topic":"mine-orders","Partitions":[0]}]}
AddPartitionsToTxn 3 {"TransactionalID":"other-tx","ProducerID":99999,"Topics":$topics{"Partitions":[0]}}
AddPartitionsToTxn 5 {"Transactions":[{"TransactionalID":"mine-tx","ProducerID":99999,"Topics":[{"Topic":"mine-orders","Partitions":[0]}]}]}
AddOffsetsToTxn 4 {"TransactionalID":"mine-tx","ProducerID":99999,"Group":"mine-group"}
AddOffsetsToTxn 4 {"TransactionalID":"mine-tx","ProducerID":99999,"Group":"other-group"}
EndTxn 4 {"TransactionalID":"mine-tx","ProducerID":99999}
TxnOffsetCommit 4 {"TransactionalID":"mine-tx","Group":"mine-group","ProducerID":99999,"Generation":-1,"Topics":$topics{"Partitions":[{"Offset":5}]}}
TxnOffsetCommit 6 {"TransactionalID":"mine-tx","Group":"mine-group","ProducerID":99999,"Generation":-1,"Topics":$topics{"Partitions":[{"Offset":5}]}}
TxnOffsetCommit 4 {"TransactionalID":"other-tx","Group":"mine-group","ProducerID":99999,"Generation":-1,"Topics":$topics{"Partitions":[{"Offset":5}]}}
WriteTxnMarkers 1 {"Markers":[{"ProducerID":99999,"Topics":[{"Topic":"mine-absent","Partitions":[0]}]}]}
DescribeAcls 3 {"ResourceType":"topic","ResourceName":"nothing","ResourcePatternType":"literal","Operation":"any","PermissionType":"any"}
CreateAcls 3 {"Creations":[{"ResourceType":"cluster","ResourceName":"wrong","ResourcePatternType":"literal","Principal":"User:x","Host":"*","Operation":"read","PermissionType":"allow"}]}
DeleteAcls 3 {"Filters":[{"ResourceType":"topic","ResourceName":"nothing","ResourcePatternType":"literal","Operation":"any","PermissionType":"any"}]}
DescribeConfigs 4 {"Resources":[{"ResourceType":"topic","ResourceName":"mine-orders","ConfigNames":["cleanup.policy"]},{"ResourceType":"topic","ResourceName":"other-orders","ConfigNames":["cleanup.policy"]},{"ResourceType":"topic","ResourceName":"mine-absent","ConfigNames":["cleanup.policy"]},{"ResourceType":"topic","ResourceName":"other-absent","ConfigNames":["cleanup.policy"]}]}
DescribeConfigs 4 {"Resources":[{"ResourceType":"broker","ResourceName":"1","ConfigNames":["compression.type"]},{"ResourceType":"group_config","ResourceName":"mine-group","ConfigNames":["consumer.session.timeout.ms"]},{"ResourceType":"group_config","ResourceName":"other-group","ConfigNames":["consumer.session.timeout.ms"]}]}
DescribeConfigs 4 {"Resources":[{"ResourceType":"client_metrics","ResourceName":"subscription","ConfigNames":["interval.ms"]},{"ResourceType":"broker_logger","ResourceName":"1","ConfigNames":["nothing"]}]}
AlterConfigs 2 {"ValidateOnly":true,"Resources":[{"ResourceType":"topic","ResourceName":"mine-orders"},{"ResourceType":"topic","ResourceName":"other-orders"},{"ResourceType":"topic","ResourceName":"mine-absent"},{"ResourceType":"topic","ResourceName":"other-absent"},{"ResourceType":"broker","ResourceName":"1"}]}
IncrementalAlterConfigs 1 {"ValidateOnly":true,"Resources":[{"ResourceType":"topic","ResourceName":"mine-orders","Configs":[{"Name":"retention.ms","Value":"1000"}]},{"ResourceType":"topic","ResourceName":"other-orders","Configs":[{"Name":"retention.ms","Value":"1000"}]},{"ResourceType":"topic","ResourceName":"mine-absent","Configs":[{"Name":"retention.ms","Value":"1000"}]},{"ResourceType":"broker","ResourceName":"1","Configs":[{"Name":"log.retention.ms","Value":"1000"}]}]}
IncrementalAlterConfigs 1 {"ValidateOnly":true,"Resources":[{"ResourceType":"group_config","ResourceName":"mine-group","Configs":[{"Name":"consumer.session.timeout.ms","Value":"50000"}]},{"ResourceType":"group_config","ResourceName":"other-group","Configs":[{"Name":"consumer.session.timeout.ms","Value":"50000"}]},{"ResourceType":"client_metrics","ResourceName":"subscription","Configs":[{"Name":"interval.ms","Value":"10000"}]}]}
AlterReplicaLogDirs 2 {"Dirs":[{"Dir":"/nowhere","Topics":[{"Topic":"mine-orders","Partitions":[0]}]}]}
DescribeLogDirs 4 {"Topics":[{"Topic":"mine-orders","Partitions":[0]}]}
CreatePartitions 3 {"ValidateOnly":true,"TimeoutMillis":5000,"Topics":[{"Topic":"mine-orders","Count":2},{"Topic":"other-orders","Count":2},{"Topic":"mine-absent","Count":2},{"Topic":"other-absent","Count":2}]}
DescribeDelegationToken 3 {"Owners":null}
DescribeDelegationToken 3 {"Owners":[{"PrincipalType":"User","PrincipalName":"owner"}]}
CreateDelegationToken 3 {"OwnerPrincipalType":"User","OwnerPrincipalName":"owner","MaxLifetimeMillis":-1}
RenewDelegationToken 2 {"HMAC":"AAAA","RenewTimeMillis":-1}
ExpireDelegationToken 2 {"HMAC":"AAAA","ExpiryPeriodMillis":-1}
DeleteGroups 2 {"Groups":["mine-none","other-none"]}
ElectLeaders 2 {"TimeoutMillis":5000,"Topics":[{"Topic":"mine-orders","Partitions":[0]}]}
AlterPartitionAssignments 1 {"TimeoutMillis":5000,"Topics":[{"Topic":"mine-orders","Partitions":[{"Partition":0,"Replicas":null}]}]}
ListPartitionReassignments 0 {"TimeoutMillis":5000,"Topics":null}
OffsetDelete 0 {"Group":"mine-group2","Topics":$topics{"Partitions":[{"Partition":0}]}}
OffsetDelete 0 {"Group":"other-group2","Topics":$topics{"Partitions":[{"Partition":0}]}}
DescribeClientQuotas 1 {"Components":[{"EntityType":"user","Match":"nobody"}]}
AlterClientQuotas 1 {"ValidateOnly":true,"Entries":[{"Entity":[{"Type":"user","Name":"nobody"}],"Ops":[{"Key":"producer_byte_rate","Value":1000}]}]}
DescribeUserScramCredentials 0 {"Users":[{"Name":"nobody"}]}
AlterUserScramCredentials 0 {"Deletions":[{"Name":"nobody","Mechanism":1}]}
DescribeQuorum 2 {"Topics":[{"Topic":"__cluster_metadata","Partitions":[{"Partition":0}]}]}
UpdateFeatures 2 {"ValidateOnly":true,"TimeoutMillis":5000}
DescribeCluster 2 {"IncludeClusterAuthorizedOperations":true,"EndpointType":1}
DescribeProducers 0 {"Topics":$topics{"Partitions":[0]}}
UnregisterBroker 0 {"BrokerID":99}
DescribeTransactions 0 {"TransactionalIDs":["mine-tx","other-tx","mine-none"]}
ListTransactions 2 {"DurationFilterMillis":-1}
ConsumerGroupHeartbeat 1 {"Group":"mine-none","MemberID":"AAAAAAAAAAAAAAAAAAAAAQ","MemberEpoch":5,"RebalanceTimeoutMillis":-1,"SubscribedTopicNames":["mine-orders","other-orders"]}
ConsumerGroupHeartbeat 1 {"Group":"mine-none","MemberID":"AAAAAAAAAAAAAAAAAAAAAQ","MemberEpoch":5,"RebalanceTimeoutMillis":-1}
ConsumerGroupHeartbeat 1 {"Group":"other-none","MemberID":"AAAAAAAAAAAAAAAAAAAAAQ","MemberEpoch":5,"RebalanceTimeoutMillis":-1}
ConsumerGroupDescribe 1 {"Groups":["mine-none","other-none"],"IncludeAuthorizedOperations":true}
ListConfigResources 1 {"ResourceTypes":[16]}
ListConfigResources 1 {"ResourceTypes":[32]}
DescribeTopicPartitions 0 {"Topics":$topics{},"ResponsePartitionLimit":100}
DescribeTopicPartitions 0 {"Topics":[{"Topic":"__consumer_offsets"},{"Topic":"mine/wrong"},{"Topic":"other/wrong"}],"ResponsePartitionLimit":100}
DescribeTopicPartitions 0 {"Topics":[],"ResponsePartitionLimit":100}
ShareGroupHeartbeat 1 {"GroupID":"mine-none","MemberID":"AAAAAAAAAAAAAAAAAAAAAQ","MemberEpoch":5,"SubscribedTopicNames":["mine-orders","other-orders"]}
ShareGroupHeartbeat 1 {"GroupID":"mine-none","MemberID":"AAAAAAAAAAAAAAAAAAAAAQ","MemberEpoch":5}
ShareGroupHeartbeat 1 {"GroupID":"other-none","MemberID":"AAAAAAAAAAAAAAAAAAAAAQ","MemberEpoch":5}
ShareGroupDescribe 1 {"GroupIDs":["mine-none","other-none"],"IncludeAuthorizedOperations":true}
ShareFetch 2 {"GroupID":"mine-none","MemberID":"AAAAAAAAAAAAAAAAAAAAAQ","ShareSessionEpoch":5,"MaxBytes":1000,"MaxRecords":10,"BatchSize":10}
ShareFetch 2 {"GroupID":"other-none","MemberID":"AAAAAAAAAAAAAAAAAAAAAQ","ShareSessionEpoch":5,"MaxBytes":1000,"MaxRecords":10,"BatchSize":10}
ShareAcknowledge 2 {"GroupID":"mine-none","MemberID":"AAAAAAAAAAAAAAAAAAAAAQ","ShareSessionEpoch":5}
ShareAcknowledge 2 {"GroupID":"other-none","MemberID":"AAAAAAAAAAAAAAAAAAAAAQ","ShareSessionEpoch":5}
DescribeShareGroupOffsets 1 {"Groups":[{"GroupID":"mine-none","Topics":$topics{"Partitions":[0]}},{"GroupID":"other-none","Topics":$topics{"Partitions":[0]}}]}
DescribeShareGroupOffsets 1 {"Groups":[{"GroupID":"mine-none","Topics":null}]}
AlterShareGroupOffsets 0 {"GroupID":"other-none","Topics":$topics{"Partitions":[{"StartOffset":0}]}}
DeleteShareGroupOffsets 0 {"GroupID":"mine-none","Topics":$topics{}}
DeleteShareGroupOffsets 0 {"GroupID":"other-none","Topics":$topics{}}
InitializeShareGroupState 0 {"GroupID":"mine-none"}
ReadShareGroupState 0 {"GroupID":"mine-none"}
WriteShareGroupState 1 {"GroupID":"mine-none"}
DeleteShareGroupState 0 {"GroupID":"mine-none"}
ReadShareGroupStateSummary 1 {"GroupID":"mine-none"}
StreamsGroupHeartbeat 1 {"Group":"mine-none","MemberID":"AAAAAAAAAAAAAAAAAAAAAQ","MemberEpoch":5}
StreamsGroupHeartbeat 1 {"Group":"other-none","MemberID":"AAAAAAAAAAAAAAAAAAAAAQ","MemberEpoch":5}
StreamsGroupDescribe 1 {"Groups":["mine-none","other-none"],"IncludeAuthorizedOperations":true}
StreamsGroupTopologyDescriptionUpdate 0 {"Group":"mine-none","MemberID":"AAAAAAAAAAAAAAAAAAAAAQ"}
AddRaftVoter 1 {"ClusterID":"wrong","VoterID":9}
RemoveRaftVoter 0 {"ClusterID":"wrong","VoterID":9}
UnregisterController 0 {"ControllerID":99}
`

// aclOperations are all operations that an ACL can name.
var aclOperations = strings.Fields("read write create delete alter describe cluster_action describe_configs alter_configs idempotent_write create_tokens describe_tokens all")

// aclResources are what the ACLs of a user are about.
var aclResources = map[string]string{"topic": "topic:mine-~", "group": "group:mine-~", "txn": "transactional_id:mine-~", "cluster": "cluster:kafka-cluster", "token": "delegation_token:*", "user": "user:User:owner"}

// rightsInPairs are what some requests need together.
var rightsInPairs = []string{
	"group.read+topic.read", "group.read+topic.describe", "group.describe+topic.describe", "txn.write+topic.write", "txn.write+group.read", "txn.write+group.read+topic.read", "txn.describe+topic.describe",
	"group.delete+topic.read", "topic.create+topic.describe_configs", "cluster.create+topic.describe", "topic.delete+topic.describe",
}

// rightsOfUsers are the names of users, each of which says what the user may do.
func rightsOfUsers() (all []string) {
	all = append(all, "none")
	for _, resource := range slices.Sorted(maps.Keys(aclResources)) {
		for _, operation := range aclOperations {
			all = append(all, resource+"."+operation)
		}
	}
	return append(append(all, rightsInPairs...), "admin")
}

func TestRequestAuthorizationMatchesKafka(t *testing.T) {
	parallel(t)
	users := rightsOfUsers()
	for line := range strings.Lines(authorizationRequests[1:]) {
		requestFrom(t, line, nil) // it fails before anything takes time
	}
	b, sasl := startWithUsers(t, append(slices.Clone(users), "owner"), "delegation.token.secret.key=of-the-tokens", "super.users=User:ANONYMOUS;User:admin;User:owner", "auto.create.topics.enable=false")
	ids := prepareAuthorization(t, b, users)
	wires := map[string]*wire{}
	for _, user := range users {
		wires[user] = logIn(t, sasl, user)
	}
	served := map[int16]bool{}
	for _, k := range wires["admin"].must(t, kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys {
		served[k.ApiKey] = true
	}
	var out strings.Builder
	for line := range strings.Lines(authorizationRequests[1:]) {
		fmt.Fprintf(&out, "> %s", line)
		told := map[string][]string{}
		for _, user := range users {
			req := requestFrom(t, line, ids)
			if !served[req.Key()] {
				told = map[string][]string{notServed: {"all"}}
				break
			}
			resp, err := wires[user].ask(req)
			answer := "closed"
			if err == nil {
				answer = briefAnswer(reflect.ValueOf(resp).Elem(), ids)
			} else {
				wires[user] = logIn(t, sasl, user)
			}
			told[answer] = append(told[answer], user)
		}
		writeAnswers(&out, told)
	}
	compareRecorded(t, "testdata/authorization.txt", out.String(), compareAnswers)
}

const notServed = "not served"

// writeAnswers writes each answer behind those who got it, the most frequent one last.
func writeAnswers(out *strings.Builder, told map[string][]string) {
	answers := slices.Sorted(maps.Keys(told))
	slices.SortStableFunc(answers, func(a, b string) int { return len(told[a]) - len(told[b]) })
	for i, answer := range answers {
		who := strings.Join(told[answer], " ")
		if i == len(answers)-1 && len(told[answer]) > 20 {
			who = "others"
		}
		fmt.Fprintf(out, "%s\n\t%s\n", who, answer)
	}
}

// compareAnswers compares request by request.
func compareAnswers(t *testing.T, want, got string) {
	t.Helper()
	w, g := strings.Split(want, "> "), strings.Split(got, "> ")
	if len(w) != len(g) {
		t.Fatalf("%d requests are recorded, %d were sent", len(w), len(g))
	}
	for i := range w {
		if w[i] != g[i] && !strings.Contains(g[i], notServed) {
			t.Errorf("Kafka\n%s\nhere\n%s", w[i], g[i])
		}
	}
}

// startWithUsers starts a broker with ACLs, where these users log in by PLAIN with the password p at the second address. Who comes to the first one is a
// superuser.
func startWithUsers(t *testing.T, users []string, more ...string) (b *broker, sasl string) {
	t.Helper()
	b, sasl = prepareWithUsers(t, users, more...)
	b.start()
	return b, sasl
}

func prepareWithUsers(t *testing.T, users []string, more ...string) (b *broker, sasl string) {
	t.Helper()
	b, sasl = prepareBroker(t, 1), freePorts(t, 1)[0]
	jaas := "listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required"
	for _, user := range users {
		jaas += fmt.Sprintf(` "user_%s"="p"`, user)
	}
	b.withProperties(append(more, "process.roles=broker,controller", "controller.quorum.voters="+votersOf([]*broker{b}), "controller.listener.names=CONTROLLER",
		"listeners=PLAINTEXT://"+b.addr+",SASL_PLAINTEXT://"+sasl+",CONTROLLER://"+b.cluster, "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
		"offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1", "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "transaction.state.log.num.partitions=1",
		"share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1", "share.coordinator.state.topic.num.partitions=1",
		"sasl.enabled.mechanisms=PLAIN", jaas+";", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")...)
	return b, sasl
}

// prepareAuthorization makes what the requests are about, and the users' ACLs. It returns the ids of topics.
func prepareAuthorization(t *testing.T, b *broker, users []string) map[string][16]byte {
	t.Helper()
	createTopic(t, b, "mine-orders", 1)
	createTopic(t, b, "other-orders", 1)
	create := kmsg.NewPtrCreateACLsRequest()
	create.Version = 3
	for _, user := range users {
		for right := range strings.SplitSeq(user, "+") {
			if resource, operation, ok := strings.Cut(right, "."); ok {
				create.Creations = append(create.Creations, aclOf(aclResources[resource]+" User:"+user+" * "+operation+" allow"))
			}
		}
	}
	for _, r := range openWire(t, b.addr).must(t, create).(*kmsg.CreateACLsResponse).Results {
		if r.ErrorCode != 0 {
			t.Fatalf("%+v", r)
		}
	}
	client := openClient(t, b)
	admin := kadm.NewClient(client)
	for _, group := range []string{"mine-group", "other-group"} {
		offsets := kadm.Offsets{}
		offsets.AddOffset("mine-orders", 0, 5, -1)
		offsets.AddOffset("other-orders", 0, 5, -1)
		if err := admin.CommitAllOffsets(t.Context(), group, offsets); err != nil {
			t.Fatal(err)
		}
	}
	for _, id := range []string{"mine-tx", "other-tx"} {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis = &id, 60_000
		eventually(t, "a transactional id", func() bool {
			resp, err := client.Request(t.Context(), req)
			return err == nil && resp.(*kmsg.InitProducerIDResponse).ErrorCode == 0
		})
	}
	ids := map[string][16]byte{"mine-absent": {15: 1}, "other-absent": {15: 2}}
	for id, name := range topicIDs(t, b, "mine-orders", "other-orders") {
		ids[name] = id
	}
	if againstKafka { // it applies ACLs after the response
		awaitACLs(t, openWire(t, b.addr), len(create.Creations))
	}
	return ids
}

// logIn opens a connection on which a user is logged in by PLAIN.
func logIn(t testing.TB, addr, user string) *wire {
	t.Helper()
	w := openWire(t, addr)
	if err := w.logIn(user, "p"); err != nil {
		t.Fatal(user, err)
	}
	return w
}

func (w *wire) logIn(user, password string) error {
	hello, login := kmsg.NewPtrSASLHandshakeRequest(), kmsg.NewPtrSASLAuthenticateRequest()
	hello.Version, hello.Mechanism = 1, "PLAIN"
	login.Version, login.SASLAuthBytes = 2, []byte("\x00"+user+"\x00"+password)
	resp, err := w.ask(hello)
	if err == nil && resp.(*kmsg.SASLHandshakeResponse).ErrorCode != 0 {
		return fmt.Errorf("SaslHandshake: %d", resp.(*kmsg.SASLHandshakeResponse).ErrorCode)
	}
	if err == nil {
		resp, err = w.ask(login)
	}
	if err == nil && resp.(*kmsg.SASLAuthenticateResponse).ErrorCode != 0 {
		err = errors.New(*resp.(*kmsg.SASLAuthenticateResponse).ErrorMessage)
	}
	return err
}

// requestFrom reads a line of authorizationRequests.
func requestFrom(t *testing.T, line string, ids map[string][16]byte) kmsg.Request {
	t.Helper()
	f := strings.SplitN(strings.TrimSpace(line), " ", 3)
	var req kmsg.Request
	for key := range int16(kmsg.MaxKey + 1) {
		if strings.EqualFold(kmsg.NameForKey(key), f[0]) {
			req = kmsg.RequestForKey(key)
		}
	}
	if req == nil {
		t.Fatalf("no request %s", f[0])
	}
	text := strings.NewReplacer("$corrupt", corruptBatch(0), "$transactional", corruptBatch(transactionalBatch)).Replace(f[2])
	for _, list := range []string{"$topics", "$ids"} {
		for {
			before, after, ok := strings.Cut(text, list)
			if !ok {
				break
			}
			rest, end := restOfObject(after)
			text = before + "["
			for i, name := range []string{"mine-orders", "other-orders", "mine-absent", "other-absent"} {
				if i > 0 {
					text += ","
				}
				field := `"Topic":` + strconv.Quote(name)
				if list == "$ids" {
					id, _ := json.Marshal(ids[name])
					field = `"TopicID":` + string(id)
				}
				text += "{" + field + strings.Replace(","+rest, ",}", "}", 1)
			}
			text += "]" + end
		}
	}
	if err := json.Unmarshal([]byte(text), req); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	version, err := strconv.Atoi(f[1])
	if err != nil {
		t.Fatal(err)
	}
	complete(reflect.ValueOf(req).Elem(), ids)
	req.SetVersion(int16(version))
	return req
}

// restOfObject cuts "{...}" into what follows the first brace up to its end, and the rest.
func restOfObject(text string) (object, rest string) {
	depth := 0
	for i, c := range text {
		switch c {
		case '{':
			depth++
		case '}':
			if depth--; depth == 0 {
				return text[1 : i+1], text[i+1:]
			}
		}
	}
	return text, ""
}

// complete sets the id of each topic that has a name, and what is not zero by default.
func complete(v reflect.Value, ids map[string][16]byte) {
	switch v.Kind() {
	case reflect.Struct:
		name, id := v.FieldByName("Topic"), v.FieldByName("TopicID")
		if name.IsValid() && id.IsValid() && name.Kind() == reflect.String {
			id.Set(reflect.ValueOf(ids[name.String()]))
		}
		unset := defaults(v.Type())
		for i := range v.NumField() {
			if v.Field(i).IsZero() && v.Field(i).CanSet() {
				v.Field(i).Set(unset.Field(i))
			}
			complete(v.Field(i), ids)
		}
	case reflect.Slice:
		for i := range v.Len() {
			complete(v.Index(i), ids)
		}
	}
}

// corruptBatch has a wrong checksum, so that nobody writes anything.
func corruptBatch(attributes int16) string {
	b := plainBatch([]byte("x"))
	b.codec = attributes
	raw := b.bytes()
	raw[len(raw)-1]++
	return base64.StdEncoding.EncodeToString(raw)
}

// leftOutOfAnswers are fields that say nothing of rights.
var leftOutOfAnswers = strings.Fields(`Version UnknownTags ThrottleMillis ErrorMessage Host Port Rack ProducerID ProducerEpoch TokenID HMAC IssueTimestamp ExpiryTimestamp MaxTimestamp Dir TotalBytes UsableBytes Size
	StartTimestamp LogStartOffset LastStableOffset HighWatermark LeaderEpoch OfflineReplicas ISR Replicas Configs ConfigValue MemberID ControllerID ClusterID Brokers Synonyms ConfigSynonyms Documentation IsCordoned
	FinalizedFeatures FinalizedFeaturesEpoch SupportedFeatures ApiKeys CurrentLeader NodeEndpoints Timestamp Nodes CurrentVoters Observers LeaderID`)

// briefAnswer is what an answer says of rights: errors, names and operations. Of lists that depend on the broker only whether there is something counts.
func briefAnswer(v reflect.Value, ids map[string][16]byte) string {
	if id, ok := v.Interface().([16]byte); ok {
		for name, known := range ids {
			if id == known {
				return "id:" + name
			}
		}
		return "id:?"
	}
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return "null"
		}
		return briefAnswer(v.Elem(), ids)
	case reflect.Struct:
		var fields []string
		for i := range v.NumField() {
			name, field := v.Type().Field(i).Name, v.Field(i)
			switch {
			case slices.Contains(leftOutOfAnswers, name):
				if field.Kind() == reflect.Slice && field.Len() > 0 {
					fields = append(fields, "some "+name)
				}
			case !field.IsZero():
				fields = append(fields, name+":"+briefAnswer(field, ids))
			}
		}
		return "{" + strings.Join(fields, " ") + "}"
	case reflect.Slice:
		if raw, ok := v.Interface().([]byte); ok {
			return fmt.Sprintf("%d bytes", len(raw))
		}
		var items []string
		for i := range v.Len() {
			items = append(items, briefAnswer(v.Index(i), ids))
		}
		slices.Sort(items)
		return "[" + strings.Join(items, " ") + "]"
	}
	return fmt.Sprint(v.Interface())
}
