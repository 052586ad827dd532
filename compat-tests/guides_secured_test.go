package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Follows the secured cluster of docs/deployment.md, and then docs/monitoring.md. A directory stands for the bucket, and curl for Prometheus.
func TestSecuredDeploymentGuide(t *testing.T) {
	needTool(t, "openssl")
	needTool(t, "curl")
	r := newRunbook(t)
	steps := r.steps("deployment.md", "Bootstrap a cluster on three machines", 8)
	workstation := t.TempDir()
	pairs := []string{
		"$node.example.com", "127.0.0.1", "-o streambus", fmt.Sprint("-o ", os.Getuid()), "s3://bucket/prefix?region=eu-west-1", "file://" + t.TempDir(),
	}
	names := []string{"a", "b", "c"}
	for i, b := range r.nodes {
		host := names[i] + ".example.com"
		pairs = append(pairs, host+":9091", freePorts(t, 1)[0], host+":9092", b.addr, host+":9093", b.cluster)
	}
	local := strings.NewReplacer(pairs...)
	run := func(lines []string, want ...string) {
		t.Helper()
		r.shell(local, append([]string{"cd " + workstation, "export XDG_CONFIG_HOME=$PWD"}, lines...), want...)
	}
	retry := func(command string) []string { return []string{"until " + command + "; do sleep 1; done"} }

	run(steps[0])
	for i, b := range r.nodes {
		etc := t.TempDir()
		perNode := strings.NewReplacer("node.id=1", fmt.Sprint("node.id=", b.id), "zone-a", "zone-"+names[i], "://a.", "://"+names[i]+".",
			"/etc/streambus", etc, "/var/lib/streambus/data", b.dir, "0.0.0.0:8080", b.admin)
		run([]string{"cd " + names[i], perNode.Replace(steps[1][0])})
		b.properties = filepath.Join(etc, "server.properties")
		noError(t, os.WriteFile(b.properties, []byte(local.Replace(perNode.Replace(strings.Join(steps[2], "\n")))), 0o600))
		b.exec()
	}
	const curl = "curl -sS --cacert certs/ca.pem "
	for _, b := range r.nodes {
		run(retry(curl + "-f https://" + b.admin + "/readyz"))
	}
	run(steps[4], "zone-a", "zone-b", "zone-c")
	run(steps[5][:1])
	run(retry(steps[5][1])) // the nodes learn of the topic asynchronously
	run(retry(steps[5][2]), "hello\n")
	run(retry(steps[6][0]), "restorable up to")
	run(retry(steps[7][0]+" --ignore disk_headroom,open_files,memory,preview_features"), "ready for production") // these depend on the machine

	run(r.steps("monitoring.md", "Set up Prometheus", 4)[0])
	for _, b := range r.nodes {
		metrics := " https://" + b.admin + "/metrics"
		run(retry(curl+`-f -u "prometheus:$(cat prometheus.password)"`+metrics), "streambus_backup_age_seconds")
		run([]string{curl + "-w 'status %{http_code}'" + metrics}, "status 401")
	}
}
