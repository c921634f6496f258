package main

import (
	"bytes"
	"errors"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestReportDuringGuardedPayments(t *testing.T) {
	testkit.CITier(t)
	var stdout, stderr bytes.Buffer
	if code := run([]string{"--report", "--for", "3s", "--accounts", "20", "--shards", "6", "--archive", t.TempDir()}, &stdout, &stderr); code != exitFine {
		t.Fatalf("exit code %d: %s\n%s", code, stderr.String(), stdout.String())
	}
	for _, want := range []string{
		"node-6 is up", "report +total 20000000 in 20 accounts", "exactly once: yes", `during the report: \d+ payments/s \([1-9]`, "the archive explains",
	} {
		if !regexp.MustCompile(want).Match(stdout.Bytes()) {
			t.Errorf("no match for %q in:\n%s", want, stdout.String())
		}
	}
	_, args, _ := strings.Cut(stdout.String(), "cachectl ")
	args = strings.Replace(args, customerKey(0).Primary, merchantKey().Primary, 1) // that customer may have paid nothing
	out, err := exec.Command(servertest.Binary(t, "cachectl"), strings.Fields(args)...).CombinedOutput()
	if err != nil || !regexp.MustCompile(`put +balance +0 +\d+ +\+\d+`).Match(out) {
		t.Errorf("cachectl %s: %v\n%s", args, err, out)
	}
}

func TestPaymentGuards(t *testing.T) {
	ctx, c := testkit.Context(t), cachetest.Open(t, cache.Options{})
	for _, q := range []request{{OpenCustomers: &[2]int{0, 2}}, {OpenMerchant: true}} {
		if _, err := answerTo(ctx, c, q); err != nil {
			t.Fatal(err)
		}
	}
	pay := func(customer int, day string, wantDeclined bool) {
		t.Helper()
		p := guardedPayment{ID: cache.NewRequestID(), Customer: customer, Amount: largeAmount, Day: day}
		if declined, err := payGuarded(ctx, c, p); err != nil || declined != wantDeclined {
			t.Errorf("declined %t, %v", declined, err)
		}
	}
	pay(0, "monday", false)
	pay(0, "monday", true)
	pay(0, "tuesday", false)
	pay(2, "monday", true)
	if _, err := c.Put(ctx, stopKey(), nil); err != nil {
		t.Fatal(err)
	}
	pay(1, "monday", true)
	a, err := report(ctx, c, reportRequest{Accounts: 2})
	if err != nil || !a.Sum.Complete(2, customerFunds) || a.Merchant != 2*largeAmount || a.MostSpent != largeAmount {
		t.Errorf("report %+v, %v", a, err)
	}
	b := &bank{out: new(bytes.Buffer)}
	if !errors.Is(b.checkLimit(answer{MostSpent: dailyLimit + 1}), errWrong) {
		t.Error("an exceeded limit was not noticed")
	}
}
