package rpc

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

// Responses are copied field by field from the results of package operations. A field that a message lacks would be dropped silently.
func TestMessagesHaveAllFieldsOfTheCommands(t *testing.T) {
	for _, c := range []struct {
		result   any
		response proto.Message
	}{
		{operations.ClusterDescription{}, &v1.DescribeClusterResponse{}}, {operations.Features{}, &v1.DescribeFeaturesResponse{}}, {operations.FeatureChange{}, &v1.FeatureChange{}},
		{operations.HealthReport{}, &v1.GetHealthResponse{}}, {operations.RestartCheck{}, &v1.CheckRestartResponse{}}, {operations.PartitionMove{}, &v1.PartitionMove{}},
		{operations.TopicSummary{}, &v1.Topic{}}, {operations.TopicDescription{}, &v1.TopicDescription{}}, {operations.CreatedTopic{}, &v1.CreateTopicResponse{}},
		{operations.AlteredTopic{}, &v1.AlterTopicResponse{}}, {operations.DeletedTopics{}, &v1.DeleteTopicsResponse{}}, {operations.PartitionInfo{}, &v1.PartitionDescription{}},
		{operations.Election{}, &v1.Election{}}, {operations.PartitionProducer{}, &v1.Producer{}}, {operations.DeletedRecords{}, &v1.DeleteRecordsResponse{}},
		{operations.GroupSummary{}, &v1.Group{}}, {operations.GroupDescription{}, &v1.GroupDescription{}}, {operations.OffsetReset{}, &v1.ResetOffsetsResponse{}},
		{operations.DeletedOffsets{}, &v1.DeleteOffsetsResponse{}}, {operations.DeletedGroups{}, &v1.DeleteGroupsResponse{}},
		{operations.ConfigDescription{}, &v1.ConfigDescription{}}, {operations.ConfigDiff{}, &v1.DiffConfigsResponse{}}, {operations.AlteredConfigs{}, &v1.AlterConfigsResponse{}},
		{operations.ACL{}, &v1.ACL{}}, {operations.ACLChange{}, &v1.ACLChange{}}, {operations.Credential{}, &v1.User{}}, {operations.QuotaChange{}, &v1.QuotaChange{}},
		{operations.TransactionSummary{}, &v1.Transaction{}}, {operations.TransactionDescription{}, &v1.TransactionDescription{}}, {operations.HangingTransaction{}, &v1.HangingTransaction{}},
		{operations.AbortedTransaction{}, &v1.AbortTransactionResponse{}}, {operations.TerminatedTransaction{}, &v1.TerminatedTransaction{}},
		{icebergstatus.Topic{}, &v1.IcebergTopic{}}, {operations.NewIcebergTableResult{}, &v1.CreateIcebergTableResponse{}},
		{operations.IcebergReplay{}, &v1.ReplayIcebergDeadLettersResponse{}}, {icebergstatus.TakenOver{}, &v1.TakeOverIcebergTableResponse{}},
		{operations.WaitingPage{}, &v1.WaitingPage{}}, {clientlist.Client{}, &v1.Client{}},
	} {
		checkFields(t, reflect.TypeOf(c.result), c.response.ProtoReflect().Descriptor())
	}
}

func checkFields(t *testing.T, from reflect.Type, to protoreflect.MessageDescriptor) {
	t.Helper()
	for i := range from.NumField() {
		f := from.Field(i)
		if f.Anonymous {
			checkFields(t, f.Type, to)
			continue
		}
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if !f.IsExported() || name == "-" {
			continue
		}
		d := to.Fields().ByJSONName(name)
		if d == nil {
			t.Errorf("%s has no field %s, which %s has: add it to the .proto file, and run make proto", to.FullName(), name, from)
			continue
		}
		inner := f.Type
		for inner.Kind() == reflect.Pointer || inner.Kind() == reflect.Slice {
			inner = inner.Elem()
		}
		if inner.Kind() == reflect.Struct && inner != reflect.TypeFor[time.Time]() {
			checkFields(t, inner, d.Message())
		}
	}
}
