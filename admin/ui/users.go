package ui

import (
	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/rpc"
)

// users lists the users with SCRAM credentials.
func users(v *visit) error {
	v.access("Users")
	v.Command, v.Curl = command("user", "list"), v.shell.curl("/v1/users")
	only := v.exact("only")
	found, err := invoke[*v1.ListUsersResponse](v, v1.AccessServiceListUsersProcedure, &v1.ListUsersRequest{Users: when(only != "", only)})
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	list := v.add("")
	list.Table = &table{Head: head("User", "Mechanism", "Iterations#", ""), Empty: "No SCRAM users."}
	if only != "" {
		list.addLine("faint", link{"Only one user is shown. ", ""}, link{"All users", "/access/users"})
	}
	changes := v.allowed().withCluster("ALTER")
	for _, u := range currentPage(v, list.Table, found.Users) {
		remove := cell{}
		if changes {
			remove = cell{Text: "Remove…", To: buildURL("/access/users/remove", "user", u.User)}
		}
		list.Table.Rows = append(list.Table.Rows, []cell{{Text: exactName(u.User), To: buildURL("/access", "principal", "User:"+u.User)}, text(u.Mechanism), number(u.Iterations), remove})
	}
	if changes {
		v.add("Create a user or change a password").Form = v.passwordForm("", false)
	}
	return nil
}

func (v *visit) passwordForm(user string, replace bool) *form {
	f := &form{To: "/access/users", Post: true, Button: "Set password", Fields: []field{
		{Name: "user", Label: "User", Value: user, Required: true}, {Name: "password", Label: "Password", Kind: "password", Required: true},
		{Name: "replace", Label: "Replace an existing password", Kind: "check", Value: "true", Checked: replace},
	}}
	if len(operations.UserProblems(user)) > 0 { // the value ties the checkbox to this name
		f.Fields = append(f.Fields, field{Name: "force", Label: "Force the name " + exactName(user), Kind: "check", Value: user})
	}
	return v.withTicket(f, nil)
}

// setPassword plans to give a user a password. It has no preview, which would have to contain the password.
func setPassword(v *visit) (*plan, error) {
	v.access("Users")
	request := &v1.SetPasswordRequest{User: v.get("user"), Password: v.r.PostForm.Get("password")}
	request.Force = v.get("force") == request.User
	replace := v.get("replace") != ""
	editor := &part{Form: v.passwordForm(request.User, replace)}
	if err := v.checkUserExistence(request.User, replace); err != nil {
		v.include(editor)
		return nil, err
	}
	done := "User " + exactName(request.User) + " created"
	if replace {
		done = "Password of user " + exactName(request.User) + " replaced"
	}
	return &plan{editor: editor, apply: v.calling(v1.AccessServiceSetPasswordProcedure, request), next: "/access/users", done: done}, nil
}

// checkUserExistence keeps a new user from locking out an existing one, and a mistyped name from becoming a user.
func (v *visit) checkUserExistence(user string, expected bool) error {
	found, err := invoke[*v1.ListUsersResponse](v, v1.AccessServiceListUsersProcedure, &v1.ListUsersRequest{Users: []string{user}})
	switch exists := len(found.GetUsers()) > 0; {
	case err != nil && rpc.DetailOf(rpc.Error(err)).Name != "RESOURCE_NOT_FOUND":
		return err
	case exists && !expected:
		return invalid("user %s already exists: choose another name, or select Replace an existing password", exactName(user))
	case !exists && expected:
		return invalid("user %s does not exist: correct the name, or clear Replace an existing password", exactName(user))
	}
	return nil
}

// removeUser plans to delete a user's SCRAM credentials.
func removeUser(v *visit) (*plan, error) {
	v.access("Remove user")
	user := v.exact("user")
	request := &v1.RemoveUsersRequest{Users: []string{user}}
	response, err := dryRun[*v1.UserChanges](v, v1.AccessServiceRemoveUsersProcedure, request)
	if err != nil {
		return nil, err
	}
	v.errors(response.Errors)
	if len(response.Errors) > 0 {
		return nil, nil
	}
	preview := v.add("")
	preview.addLine("", link{"The SCRAM credentials of " + exactName(user) + " will be deleted. ACLs and quotas are kept.", ""})
	v.Command, v.Curl = command("user", "remove", positional(user)), v.shell.curlDelete("/v1/users"+segment(user), "", nil)
	if user == v.User {
		preview.Banner = &banner{warn, "Locks out", "You are logged in as this user."}
	}
	return &plan{
		button: "Remove " + exactName(user), denied: !v.allowed().withCluster("ALTER"), depends: dependencies{}.on("the user's credentials", response.Users),
		apply: v.calling(v1.AccessServiceRemoveUsersProcedure, request), next: "/access/users", done: "User " + exactName(user) + " removed",
	}, nil
}
