package spilo

// #include <spilo/spilo.h>
import "C"

import (
	"context"
	"fmt"
	"time"
)

// Pause turns automatic failover off, and waits until all members have confirmed this.
func (c *Client) Pause(ctx context.Context) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_pause(h, k.limit(toChange), k.error)
	})
}

// Resume ends the pause, and waits until all members have confirmed this.
func (c *Client) Resume(ctx context.Context) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_resume(h, k.limit(toChange), k.error)
	})
}

// Config reads the configuration of the cluster. Each number is a json.Number.
func (c *Client) Config(ctx context.Context) (config map[string]any, err error) {
	err = c.readJSON(ctx, &config, func(h cClient, k *call, out **C.char) C.int {
		return C.spilo_client_config(h, k.limit(toRead), out, k.error)
	})
	return config, err
}

// PatchConfig merges patch into the configuration. The value nil removes a key.
func (c *Client) PatchConfig(
	ctx context.Context, patch map[string]any,
) (warnings []string, err error) {
	err = c.handle.call(ctx, func(h cClient, k *call) C.int {
		out := k.linesInto(&warnings)
		return C.spilo_client_patch_config(h, k.json(patch), k.limit(toChange), out, k.error)
	})
	return warnings, err
}

// ReplaceConfig replaces the whole configuration.
func (c *Client) ReplaceConfig(
	ctx context.Context, config map[string]any,
) (warnings []string, err error) {
	if config == nil { // a failed Config returns it
		return nil, newError(ErrInvalidArgument, "the configuration is nil; give all its settings")
	}
	err = c.handle.call(ctx, func(h cClient, k *call) C.int {
		out := k.linesInto(&warnings)
		return C.spilo_client_replace_config(h, k.json(config), k.limit(toChange), out, k.error)
	})
	return warnings, err
}

// Remove deletes all keys of the cluster from the store. While a member leads, name that leader.
func (c *Client) Remove(ctx context.Context, leader string) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_remove(h, k.optional(leader), k.limit(toChange), k.error)
	})
}

// CheckUpgrade checks whether the cluster can move to a major version of PostgreSQL. The notes say
// what would be lost.
func (c *Client) CheckUpgrade(ctx context.Context, to int) (notes []string, err error) {
	err = c.handle.call(ctx, func(h cClient, k *call) C.int {
		out := k.linesInto(&notes)
		return C.spilo_client_check_upgrade(h, major(to), k.limit(10*time.Minute), out, k.error)
	})
	return notes, err
}

// UpgradeOptions are the options of Upgrade.
type UpgradeOptions struct {
	Keep    string // This replica stays on the old version until FinalizeUpgrade or RollbackUpgrade.
	Work    WorkOptions
	OnPhase func(Phase)
}

// Upgrade moves the cluster to a major version, or follows the running upgrade to that version. The
// notes say what was lost, or must be done by hand.
func (c *Client) Upgrade(ctx context.Context, to int, o UpgradeOptions) (notes []string, err error) {
	err = c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_upgrade_with(h, major(to), k.options(o.Work.pairs("keep", o.Keep)...),
			onPhase, k.phases(o.OnPhase), k.limit(time.Hour), k.linesInto(&notes), k.error)
	})
	return notes, err
}

func major(to int) C.int {
	if int(C.int(to)) != to {
		panic(refusal(fmt.Sprintf("%d is not a major version of PostgreSQL", to)))
	}
	return C.int(to)
}

// AbortUpgrade makes the running upgrade go back to the old version.
func (c *Client) AbortUpgrade(ctx context.Context) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_abort_upgrade(h, k.limit(toChange), k.error)
	})
}

// RollbackUpgrade returns to the kept replica, and gives up all commits since the upgrade. Without
// AcceptLoss it only names these commits.
func (c *Client) RollbackUpgrade(ctx context.Context, o LossOptions) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_rollback_upgrade(h, flag(C.SPILO_ACCEPT_LOSS, o.AcceptLoss),
			onPhase, k.phases(o.OnPhase), k.limit(10*time.Minute), k.error)
	})
}

// FinalizeUpgrade gives up the way back. The kept replica then gets a new base backup.
func (c *Client) FinalizeUpgrade(ctx context.Context) error {
	return c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_finalize_upgrade(h, k.limit(toChange), k.error)
	})
}
