package ui

import (
	"bytes"
	"strconv"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/cli/debug"
)

// bundleForm says what is in a bundle, and offers it as a download.
func bundleForm(v *visit) error {
	if may := v.diagnostics("Bundle"); !may.withCluster("ALTER") {
		v.add("").say("empty", link{"A bundle is for those who have the right to ALTER the cluster.", ""})
		return nil
	}
	v.offerBundle("5")
	return nil
}

func (v *visit) offerBundle(seconds string) {
	v.Command = command("debug", "bundle", "--admin="+v.adminAddress(), "--profile-time="+seconds+"s")
	v.Curl = v.curl("/v1/bundle", "profileSeconds", seconds)
	offer := v.add("")
	offer.say("", link{"One file for somebody who looks for the cause of a problem elsewhere: configs without secrets, metadata, metrics, figures of the last day, slow requests, " +
		"the last lines of each node's log, and profiles of processor, memory, goroutines and locks.", ""})
	offer.say("", link{"There is no record in it, but there are names of topics, groups, clients and hosts.", ""})
	offer.Form = &form{To: "/diagnostics/bundle", Post: true, Button: "Download", Fields: []field{
		{Name: "seconds", Label: "Seconds to profile the processors, up to 30", Kind: "number", Class: "short", Value: seconds},
	}}
}

// adminAddress is the address of this listener as the browser calls it.
func (v *visit) adminAddress() string {
	if v.r.TLS != nil {
		return v.base()
	}
	return "http://" + v.base()
}

// collectBundle answers with the file. An error is shown on the page instead.
func collectBundle(v *visit) error {
	v.diagnostics("Bundle")
	seconds, err := strconv.ParseInt(v.get("seconds"), 10, 32)
	if err != nil {
		v.offerBundle("5")
		return invalid("seconds: %.40q is not a number", v.get("seconds"))
	}
	found, err := ask[*v1.CollectBundleResponse](v, v1.BundleServiceCollectBundleProcedure, &v1.CollectBundleRequest{ProfileSeconds: int32(seconds)})
	if err != nil {
		v.offerBundle("5")
		return err
	}
	var files []debug.File
	for _, f := range found.Files {
		files = append(files, debug.File{Name: f.Name, Content: f.Content})
	}
	var missing []string
	for _, e := range found.Errors {
		missing = append(missing, e.Message)
	}
	var out bytes.Buffer
	now := time.Now()
	if err := debug.WriteBundle(&out, files, missing, now); err != nil {
		return err
	}
	v.streamed = true
	v.w.Header().Set("Content-Type", "application/gzip")
	v.w.Header().Set("Content-Disposition", `attachment; filename="`+debug.BundleName(now)+`"`)
	v.w.Header().Set("Content-Length", strconv.Itoa(out.Len()))
	_, _ = v.w.Write(out.Bytes())
	return nil
}
