package ui

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// accessPlaces responds with the destinations that Ctrl-K finds in the security pages, as JSON arrays of a label, a URL and a kind. The script
// asks once for each dialog, because the API cannot search these lists. A list that is unavailable is left out: its page shows the error.
func accessPlaces(v *visit) error {
	places := [][3]string{}
	for _, tab := range v.accessTabs() {
		places = append(places, [3]string{tab.Text, tab.To, "page"})
	}
	var users, principals, quotas [][3]string
	var calls callGroup
	if v.mayOnCluster(kmsg.ACLOperationDescribe) {
		calls.start(func() { users = userPlaces(v) })
		calls.start(func() { principals = principalPlaces(v) })
	}
	if v.mayOnCluster(kmsg.ACLOperationDescribeConfigs) {
		calls.start(func() { quotas = quotaPlaces(v) })
	}
	calls.wait()
	v.streamed = true
	v.w.Header().Set("Content-Type", "application/json")
	return json.NewEncoder(v.w).Encode(append(places, slices.Concat(users, principals, quotas)...))
}

func userPlaces(v *visit) (places [][3]string) {
	found, _ := invokeWithTimeout[*v1.ListUsersResponse](v, v1.AccessServiceListUsersProcedure, &v1.ListUsersRequest{})
	for _, u := range found.GetUsers() {
		places = append(places, [3]string{exactName(u.User), buildURL("/access/users", "only", u.User), "user"})
	}
	return slices.Compact(places) // a user has a row for each mechanism
}

func principalPlaces(v *visit) (places [][3]string) {
	list, _ := v.listACLs("")
	seen := map[string]bool{}
	for _, a := range list {
		if !seen[a.Principal] {
			seen[a.Principal] = true
			places = append(places, [3]string{exactName(a.Principal), buildURL("/access", "principal", a.Principal), "ACLs"})
		}
	}
	return places
}

func quotaPlaces(v *visit) (places [][3]string) {
	found, _ := invokeWithTimeout[*v1.ListQuotasResponse](v, v1.AccessServiceListQuotasProcedure, &v1.ListQuotasRequest{})
	for _, q := range found.GetQuotas() {
		var names []string
		for _, name := range []*string{q.Entity.User, q.Entity.ClientId, q.Entity.Ip} {
			if name != nil {
				names = append(names, exactName(*name))
			}
		}
		if len(names) > 0 {
			places = append(places, [3]string{strings.Join(names, ", "), buildURL("/access/quotas", entityQuery(q.Entity)...), "quota"})
		}
	}
	return places
}
