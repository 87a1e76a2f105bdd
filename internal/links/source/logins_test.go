package source

import "testing"

func TestTheClientsOfAKafkaWithoutUsersAreUnknown(t *testing.T) {
	standby := &Accounts{clusterID: "standby", users: []string{"ann"}}
	var kafka Source
	if l := kafka.CheckLogins(t.Context(), &Check{}, standby, nil); len(l.Unknown) != 1 {
		t.Errorf("without users: %+v", l)
	}
	if l := kafka.CheckLogins(t.Context(), &Check{Users: []string{"ann"}}, standby, nil); len(l.Unknown)+len(l.LockedOut) != 0 {
		t.Errorf("with a user: %+v", l)
	}
}
