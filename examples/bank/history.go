package main

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"path"
	"path/filepath"
	"strconv"

	"github.com/distributedcache/cache"
)

// archiveDir returns the directory of the continuous backup, or "" if there is none.
func (b *bank) archiveDir() string {
	if !b.cfg.report {
		return ""
	}
	return cmp.Or(b.cfg.archive, filepath.Join(b.dir, "archive"))
}

// awaitArchive waits until the archive has a base backup and all earlier writes, and returns its lineage.
func (b *bank) awaitArchive(ctx context.Context) (string, error) {
	a, err := b.askWithin(ctx, settleTimeout, request{ArchiveBase: true})
	if err != nil {
		return "", fmt.Errorf("archive: %w", err)
	}
	return a.Archive.Lineage, nil
}

// checkHistory verifies that the archive explains the merchant's balance, with one change for each confirmed payment.
func (b *bank) checkHistory(ctx context.Context) error {
	lineage, err := b.awaitArchive(ctx)
	if err != nil {
		return err
	}
	store, err := cache.DirStore(b.archiveDir())
	if err != nil {
		return err
	}
	var payments, balance int64
	for change, err := range cache.ArchiveHistory(ctx, store, cache.HistoryQuery{Range: cache.OneKey(merchantKey()), Lineage: lineage}) {
		if err != nil {
			return err
		}
		after, _ := strconv.ParseInt(string(change.Item.Value), 10, 64) // 0 until the account is opened
		if after > balance {
			payments++
		}
		balance = after
	}
	b.say("history    the archive explains the merchant's balance of %d with %d payments", balance, payments)
	if confirmed := b.now.settled - b.now.declined; payments != confirmed || balance != b.now.paid {
		return fmt.Errorf("%w: %d payments of %d in total were confirmed", errWrong, confirmed, b.now.paid)
	}
	if b.cfg.archive == "" {
		return nil
	}
	dir, err := filepath.Abs(b.cfg.archive)
	if err != nil {
		return err
	}
	address := url.URL{Scheme: "file", Path: path.Join("/", filepath.ToSlash(dir))}
	b.say("try        cachectl history %s %s balance --lineage %s", &address, customerKey(0).Primary, lineage)
	return nil
}
