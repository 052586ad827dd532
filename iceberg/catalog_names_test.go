package iceberg

import (
	"testing"

	"github.com/streambus/streambus/internal/config/icebergconfig"
)

func TestIgnoringCaseNeverSelectsAmongTables(t *testing.T) {
	identifiers := map[[2]string]string{}
	for _, name := range []string{"Items", "Items~dlq", "orders", "Orders", "Users", "USERS"} {
		identifiers[[2]string{"default", name}] = name
	}
	for given, want := range map[string]string{"items": "Items", "items~dlq": "Items~dlq", "ITEMS": "Items", "ORDERS": "", "orders": "orders", "Orders": "Orders", "users": ""} {
		if got, err := findIdentifier(identifiers, icebergconfig.Name{Namespace: "default", Table: given}); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: got %q, %v, want %q", given, got, err, want)
		}
	}
}
