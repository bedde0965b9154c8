package api

import "time"

// UpgradeResponse answers SERVER.UPGRADE.INFO and SERVER.UPGRADE.FINISH, which only Weir has.
type UpgradeResponse struct {
	Response
	Upgrade
}

// Upgrade says how far the upgrade of a cluster, or of a single server, has come.
type Upgrade struct {
	Servers  []UpgradeServer `json:"servers,omitempty"`
	Finished bool            `json:"finished"`
	// BackTo is the oldest release to which all servers can go back, or empty if there is none. A
	// finished upgrade has one if that release has the same format.
	BackTo string `json:"back_to,omitempty"`
	// Obstacle says why the upgrade cannot be finished now.
	Obstacle string `json:"obstacle,omitempty"`
	// FinishesIn is the time until the upgrade is finished by itself, or nil if it will not be.
	FinishesIn *time.Duration `json:"finishes_in,omitempty"`
}

// UpgradeServer is a member of the cluster. It has no Release if it does not answer.
type UpgradeServer struct {
	Name    string `json:"name"`
	Release string `json:"release,omitempty"`
}
