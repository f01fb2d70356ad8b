package spilo

// A Reason is the cause of a failure. It never changes, but a later library can have further ones.
// A failure without a specific reason has the name of its Code.
type Reason string

func (r Reason) Error() string { return string(r) }

// The reasons, for errors.Is. The manual's page reference/errors.md describes each.
const (
	ErrStoreUnavailable  Reason = "store_unavailable"
	ErrStoreDenied       Reason = "store_denied"
	ErrStoreTLS          Reason = "store_tls"
	ErrMemberUnavailable Reason = "member_unavailable"
	ErrMemberDenied      Reason = "member_denied"
	ErrMemberTLS         Reason = "member_tls"
	ErrMemberTooOld      Reason = "member_too_old"
	ErrNoCluster         Reason = "no_cluster"
	ErrNoMember          Reason = "no_member"
	ErrNoLeader          Reason = "no_leader"
	ErrNoConfig          Reason = "no_config"
	ErrNoUpgrade         Reason = "no_upgrade"
	ErrAlreadyLeader     Reason = "already_leader"
	ErrLeaderMismatch    Reason = "leader_mismatch"
	ErrNoCandidate       Reason = "no_candidate"
	ErrCandidateNotReady Reason = "candidate_not_ready"
	ErrOtherLeader       Reason = "other_leader"
	ErrPaused            Reason = "paused"
	ErrUpgradeRunning    Reason = "upgrade_running"
	ErrUpgradeRefused    Reason = "upgrade_refused"
	ErrTooLate           Reason = "too_late"
	ErrBusy              Reason = "busy"
	ErrDataLoss          Reason = "data_loss"
	ErrRunningWork       Reason = "running_work"
	ErrLoginMismatch     Reason = "login_mismatch"
	ErrConditionUnmet    Reason = "condition_unmet"
	ErrAlreadyScheduled  Reason = "already_scheduled"
	ErrAlreadyDone       Reason = "already_done"
	ErrServerStopped     Reason = "server_stopped"
	ErrMemberLeads       Reason = "member_leads"
	ErrMemberInUse       Reason = "member_in_use"
	ErrDegraded          Reason = "degraded"
	ErrConcurrentChange  Reason = "concurrent_change"
	ErrInvalidConfig     Reason = "invalid_config"
	ErrUnconfirmed       Reason = "unconfirmed"
	ErrLockHeld          Reason = "lock_held"
	ErrAlreadyStarted    Reason = "already_started"
	ErrNoResources       Reason = "no_resources"
)
