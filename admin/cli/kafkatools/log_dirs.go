package kafkatools

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func logDirsTool() *tool {
	return &tool{
		name: "kafka-log-dirs", class: "org.apache.kafka.tools.LogDirsCommand", short: "show the replicas in log directories",
		example: "--bootstrap-server 127.0.0.1:9092 --describe --topic-list orders",
		about:   "This tool helps to query log directory usage on the specified brokers.",
		options: []option{
			bootstrapOption, commandConfig,
			{name: "describe", text: "Required. Describe the log directories."},
			{name: "topic-list", value: "name,...", text: "The topics. Default: all."},
			{name: "broker-list", value: "id,...", text: "The brokers. Default: all."},
		},
		run: runLogDirs, fail: failTerse,
	}
}

// The output, with the fields in Kafka's order.
type (
	logDirsReport struct {
		Brokers []brokerReport `json:"brokers"`
		Version int            `json:"version"`
	}
	brokerReport struct {
		Broker  int32          `json:"broker"`
		LogDirs []logDirReport `json:"logDirs"`
	}
	logDirReport struct {
		Partitions []replicaReport `json:"partitions"`
		Error      *string         `json:"error"`
		LogDir     string          `json:"logDir"`
	}
	replicaReport struct {
		Partition string `json:"partition"`
		Size      int64  `json:"size"`
		OffsetLag int64  `json:"offsetLag"`
		IsFuture  bool   `json:"isFuture"`
	}
)

func runLogDirs(c *call) error {
	if err := c.require("bootstrap-server", "describe"); err != nil {
		return err
	}
	brokers, err := c.idList("broker-list")
	if err != nil {
		return err
	}
	topics, err := c.one("topic-list", "")
	if err != nil {
		return err
	}
	slices.Sort(brokers)
	return c.withAdmin("listNodes", func(a *admin) error { return printLogDirs(a, slices.Compact(brokers), splitList(topics)) })
}

func printLogDirs(a *admin, brokers []int32, topics []string) error {
	live, err := a.liveBrokers()
	if err != nil {
		return err
	}
	if unknown := except(brokers, sortedKeys(live)); len(unknown) > 0 {
		return terse("ERROR: The given brokers do not exist from --broker-list: %s. Current existent brokers: %s", ids(unknown), ids(sortedKeys(live)))
	}
	if len(brokers) == 0 {
		brokers = sortedKeys(live)
	}
	fmt.Fprintln(a.Out, "Querying brokers for log directories information")
	report := logDirsReport{Version: 1}
	for _, id := range brokers {
		dirs, err := describeLogDirs(a, id)
		if err != nil {
			return err
		}
		broker := brokerReport{Broker: id}
		for _, dir := range dirs {
			broker.LogDirs = append(broker.LogDirs, reportLogDir(dir, topics))
		}
		report.Brokers = append(report.Brokers, broker)
	}
	fmt.Fprintf(a.Out, "Received log directory information from brokers %s\n", ids(brokers))
	return json.NewEncoder(a.Out).Encode(report)
}

func reportLogDir(dir kmsg.DescribeLogDirsResponseDir, topics []string) logDirReport {
	report := logDirReport{LogDir: dir.Dir, Partitions: []replicaReport{}}
	if err := responseError(dir.ErrorCode, nil); err != nil {
		report.Error = new(asJava(err).class)
	}
	for _, t := range dir.Topics {
		if len(topics) > 0 && !slices.Contains(topics, t.Topic) {
			continue
		}
		for _, p := range t.Partitions {
			report.Partitions = append(report.Partitions, replicaReport{topicPartition{t.Topic, p.Partition}.String(), p.Size, p.OffsetLag, p.IsFuture})
		}
	}
	return report
}

func describeLogDirs(a *admin, broker int32) ([]kmsg.DescribeLogDirsResponseDir, error) {
	resp, err := kmsg.NewPtrDescribeLogDirsRequest().RequestWith(a.ctx, a.client.Broker(int(broker)))
	if err != nil {
		return nil, fmt.Errorf("describe log directories of broker %d: %w", broker, err)
	}
	if resp.ErrorCode == 0 && len(resp.Dirs) == 0 { // versions before 3 have no error code
		return nil, kerr.ClusterAuthorizationFailed
	}
	return resp.Dirs, responseError(resp.ErrorCode, nil)
}
