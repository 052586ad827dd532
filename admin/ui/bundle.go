package ui

import (
	"bytes"
	"strconv"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/bundle"
)

// bundleForm describes the contents of a support bundle, and offers it as a download.
func bundleForm(v *visit) error {
	if may := v.diagnostics("Support bundle"); !may.withCluster("ALTER") {
		v.add("").addLine("empty", link{"A support bundle requires ALTER permission on the cluster.", ""})
		return nil
	}
	v.offerBundle("5")
	return nil
}

func (v *visit) offerBundle(seconds string) {
	v.Command = command("debug", "bundle", "--admin="+v.shell.url, "--profile-time="+seconds+"s")
	v.Curl = v.shell.curl("/v1/bundle", "profileSeconds", seconds)
	offer := v.add("")
	offer.addLine("", link{"An archive for troubleshooting: configs without secrets, metadata, metrics with 24 hours of history, slow requests, " +
		"recent logs of each node, and CPU, heap, goroutine and mutex profiles.", ""})
	offer.addLine("", link{"It contains no records, but it does name topics, groups, clients and hosts.", ""})
	offer.Form = &form{To: "/diagnostics/bundle", Post: true, Button: "Download", Fields: []field{
		{Name: "seconds", Label: "CPU profile duration (0–30 seconds)", Kind: "number", Class: "short", Value: seconds},
	}}
}

// collectBundle responds with the file. An error is shown on the page instead.
func collectBundle(v *visit) error {
	v.diagnostics("Support bundle")
	seconds, err := strconv.ParseInt(v.get("seconds"), 10, 32)
	if err != nil {
		v.offerBundle("5")
		return invalid("seconds: %.40q is not a number", v.get("seconds"))
	}
	found, err := invoke[*v1.CollectBundleResponse](v, v1.BundleServiceCollectBundleProcedure, &v1.CollectBundleRequest{ProfileSeconds: int32(seconds)})
	if err != nil {
		v.offerBundle("5")
		return err
	}
	var files []bundle.File
	for _, f := range found.Files {
		files = append(files, bundle.File{Name: f.Name, Content: f.Content})
	}
	var missing []string
	for _, e := range found.Errors {
		missing = append(missing, e.Message)
	}
	var out bytes.Buffer
	now := time.Now()
	if err := bundle.Write(&out, files, missing, now); err != nil {
		return err
	}
	v.streamed = true
	v.w.Header().Set("Content-Type", "application/gzip")
	v.w.Header().Set("Content-Disposition", `attachment; filename="`+bundle.Name(now)+`"`)
	v.w.Header().Set("Content-Length", strconv.Itoa(out.Len()))
	_, _ = v.w.Write(out.Bytes())
	return nil
}
