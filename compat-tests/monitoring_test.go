package compat

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// prometheus is the address of a server that runs until the test ends.
type prometheus string

var scrapeConfigs = regexp.MustCompile("(?s)```yaml\nscrape_configs:\n(.*?)```")

// startPrometheus scrapes a cluster with the jobs of docs/monitoring-kafka.md, and evaluates the shipped alerts without their delays.
func startPrometheus(t *testing.T, c *cluster) prometheus {
	needTool(t, "prometheus")
	manual, err := os.ReadFile("../docs/monitoring-kafka.md")
	if err != nil {
		t.Fatal(err)
	}
	config := "global: {scrape_interval: 3s, evaluation_interval: 1s}\nrule_files: [rules.yml]\nscrape_configs:\n"
	for _, m := range scrapeConfigs.FindAllStringSubmatch(string(manual), -1) {
		config += m[1]
	}
	for _, b := range c.nodes {
		config = strings.ReplaceAll(config, fmt.Sprintf("broker%d:8080", b.id), b.admin)
	}
	if strings.Contains(config, ":8080]") || strings.Contains(config, ":8080,") {
		t.Fatalf("the manual has a target other than broker1 to broker3:\n%s", config)
	}
	rules, err := exec.Command(c.nodes[0].program, "telemetry", "alerts").Output()
	if err != nil {
		t.Fatal(err)
	}
	dir, addr := t.TempDir(), freePorts(t, 1)[0]
	for name, text := range map[string][]byte{"prometheus.yml": []byte(config), "rules.yml": regexp.MustCompile(`(?m)^ +for: .*\n`).ReplaceAll(rules, nil)} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address="+addr, "--log.level=error")
	cmd.Dir = dir
	startService(t, addr, cmd)
	return prometheus(addr)
}

// query returns the values of a query's series, separated by spaces.
func (p prometheus) query(expr string) (string, error) {
	client := http.Client{Timeout: 10 * time.Second}
	resp, err := client.Get("http://" + string(p) + "/api/v1/query?query=" + url.QueryEscape(expr))
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var body struct {
		Error string
		Data  struct{ Result []struct{ Value [2]any } }
	}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil || body.Error != "" {
		return "", fmt.Errorf("%s: %s (%v)", resp.Status, body.Error, err)
	}
	var values []string
	for _, r := range body.Data.Result {
		values = append(values, fmt.Sprint(r.Value[1]))
	}
	return strings.Join(values, " "), nil
}

// await waits until all queries have the given results.
func (p prometheus) await(t *testing.T, want map[string]string) {
	t.Helper()
	eventuallySucceeds(t, func() error {
		for expr, values := range want {
			if got, err := p.query(expr); err != nil || got != values {
				return fmt.Errorf("%s is %q, want %q (%v)", expr, got, values, err)
			}
		}
		return nil
	})
}

// The selectors are those that the dashboards of each project use.
func TestDocumentedScrapeJobsTrackIncident(t *testing.T) {
	const (
		exporter    = `{instance="orders",namespace="prod",strimzi_io_cluster="orders"}`
		single      = `{instance="orders",topic="single"}`
		strimzi     = `{namespace="prod",strimzi_io_cluster="orders",strimzi_io_name="orders-kafka",kubernetes_pod_name=~"orders-.*",container="kafka"}`
		brokers     = `{job="kafka-broker",env="orders"}`
		controllers = `{job="kafka-controller",env="orders"}`
		allJobs     = `{env="orders"}`
		active      = "kafka_controller_kafkacontroller_activecontrollercount"
		offline     = "kafka_controller_kafkacontroller_offlinepartitionscount"
		degraded    = "kafka_server_replicamanager_underreplicatedpartitions"
	)
	alert := func(name string) string {
		return `ALERTS{alertname="Streambus` + name + `",alertstate="firing",cluster="orders",severity="critical"}`
	}
	c := startCluster(t, nil)
	c.createTopic("replicated", 1)
	c.nodes[0].mustRun("topic", "create", "single", "--replica-assignment", "3", "-b", c.nodes[0].addr)
	p := startPrometheus(t, c)
	want := map[string]string{
		"count(up == 1)":                                                      "12",
		"kafka_brokers" + exporter:                                            "3",
		"sum(" + active + strimzi + ")":                                       "1",
		"sum(" + active + controllers + ")":                                   "1",
		"sum(" + active + allJobs + ")":                                       "1",
		offline + strimzi:                                                     "0",
		offline + brokers:                                                     "0",
		"count(" + degraded + allJobs + ")":                                   "3",
		"count(process_open_fds" + strimzi + ")":                              "3",
		"kafka_topic_partition_under_replicated_partition" + single:           "0",
		"count(kafka_log_logmanager_offlinelogdirectorycount" + strimzi + ")": "3",
		"sum(kafka_controller_controllerstats_uncleanleaderelectionspersec" + controllers + ")": "0",
		alert("NoController"): "",
	}
	p.await(t, want)

	c.node(3).kill9()
	want = map[string]string{
		"kafka_brokers" + exporter:                                  "2",
		offline + strimzi:                                           "1",
		offline + allJobs:                                           "1",
		"sum(" + degraded + strimzi + ")":                           "1",
		"sum(" + degraded + allJobs + ")":                           "1",
		"kafka_topic_partition_under_replicated_partition" + single: "1",
		alert("PartitionsOffline"):                                  "1",
		// One series has both the healthy and the offline state, although different nodes reported them.
		"changes(kafka_topic_partition_in_sync_replica" + single + "[10m]) > bool 0": "1",
	}
	p.await(t, want)

	c.node(2).kill9()
	delete(want, alert("PartitionsOffline"))
	want["sum("+active+strimzi+")"] = "0"
	want["sum("+active+allJobs+")"] = "0"
	want[alert("NoController")] = "1"
	p.await(t, want)
}
