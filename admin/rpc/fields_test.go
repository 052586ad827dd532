package rpc

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

// Responses are copied field by field from the results of package cli. A field that a message lacks would be dropped silently.
func TestMessagesHaveAllFieldsOfTheCommands(t *testing.T) {
	for _, c := range []struct {
		result   any
		response proto.Message
	}{
		{cli.ClusterDescription{}, &v1.DescribeClusterResponse{}}, {cli.Features{}, &v1.DescribeFeaturesResponse{}}, {cli.FeatureChange{}, &v1.FeatureChange{}},
		{cli.HealthReport{}, &v1.GetHealthResponse{}}, {cli.RestartCheck{}, &v1.CheckRestartResponse{}}, {cli.PartitionMove{}, &v1.PartitionMove{}},
		{cli.TopicSummary{}, &v1.Topic{}}, {cli.TopicDescription{}, &v1.TopicDescription{}}, {cli.CreatedTopic{}, &v1.CreateTopicResponse{}},
		{cli.AlteredTopic{}, &v1.AlterTopicResponse{}}, {cli.DeletedTopics{}, &v1.DeleteTopicsResponse{}}, {cli.PartitionInfo{}, &v1.PartitionDescription{}},
		{cli.Election{}, &v1.Election{}}, {cli.PartitionProducer{}, &v1.Producer{}}, {cli.DeletedRecords{}, &v1.DeleteRecordsResponse{}},
		{cli.GroupSummary{}, &v1.Group{}}, {cli.GroupDescription{}, &v1.GroupDescription{}}, {cli.OffsetReset{}, &v1.ResetOffsetsResponse{}},
		{cli.DeletedOffsets{}, &v1.DeleteOffsetsResponse{}}, {cli.DeletedGroups{}, &v1.DeleteGroupsResponse{}},
		{cli.ConfigDescription{}, &v1.ConfigDescription{}}, {cli.ConfigDiff{}, &v1.DiffConfigsResponse{}}, {cli.AlteredConfigs{}, &v1.AlterConfigsResponse{}},
		{cli.ACL{}, &v1.ACL{}}, {cli.ACLChange{}, &v1.ACLChange{}}, {cli.Credential{}, &v1.User{}}, {cli.QuotaChange{}, &v1.QuotaChange{}},
		{cli.TransactionSummary{}, &v1.Transaction{}}, {cli.TransactionDescription{}, &v1.TransactionDescription{}}, {cli.HangingTransaction{}, &v1.HangingTransaction{}},
		{cli.AbortedTransaction{}, &v1.AbortTransactionResponse{}}, {cli.TerminatedTransaction{}, &v1.TerminatedTransaction{}},
		{icebergstatus.Topic{}, &v1.IcebergTopic{}}, {cli.NewIcebergTableResult{}, &v1.CreateIcebergTableResponse{}},
		{cli.IcebergReplay{}, &v1.ReplayIcebergDeadLettersResponse{}}, {icebergstatus.TakenOver{}, &v1.TakeOverIcebergTableResponse{}},
		{cli.WaitingPage{}, &v1.WaitingPage{}}, {clientlist.Client{}, &v1.Client{}},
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
