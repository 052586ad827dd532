package table

import (
	"fmt"
	"strings"
	"testing"
)

func TestAzureConnectionStringNamesTheHost(t *testing.T) {
	t.Setenv("AZURE_STORAGE_ACCOUNT", "")
	const signature = ";SharedAccessSignature=sv=1&sig=made-up"
	for text, want := range map[string]string{
		"AccountName=a;AccountKey=made-up==":                          "abfss://c@a.dfs.core.windows.net/p map[]",
		"AccountName=a;AccountKey=made-up==;EndpointSuffix=x.invalid": "abfss://c@a.dfs.x.invalid/p map[adls.account-host:a.blob.x.invalid ",
		"BlobEndpoint=https://a.blob.x.invalid/" + signature:          "abfss://c@a.dfs.x.invalid/p map[adls.account-host:a.blob.x.invalid ",
		"BlobEndpoint=http://127.0.0.1:9/a?sig=made-up" + signature:   "adls.connection-string.a:http://127.0.0.1:9/a ",
		"BlobEndpoint=https://custom.invalid" + signature:             "add AccountName",
	} {
		t.Setenv("AZURE_STORAGE_CONNECTION_STRING", text)
		if got := fmt.Sprintln(parseWarehouseURL("azblob://c/p")); !strings.Contains(got, want) || strings.Contains(got, "made-up") {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestTableWithThePublicCloudInItsPathsContinues(t *testing.T) {
	f := newFixture(t)
	f.options.URL = "azblob://c"
	t.Setenv("AZURE_STORAGE_CONNECTION_STRING", "AccountName=a")
	f.restart()
	f.ok(f.append(5))
	pending := must(f.upload(1))
	t.Setenv("AZURE_STORAGE_CONNECTION_STRING", "AccountName=a;EndpointSuffix=x.invalid")
	f.restart()
	f.ok(f.open())
	f.ok(f.table.Commit(f.ctx, pending))
	f.ok(f.append(5))
	f.settle()
	f.checkRows(11)
	f.checkNoGarbage()
	f.equal("host of the merged file", strings.Split(f.dataFiles(f.current())[0], "/")[2], "c@a.dfs.x.invalid")
}
