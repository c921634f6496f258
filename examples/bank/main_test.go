package main

import (
	"bytes"
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/accounts"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestMain makes the test binary a node when the bank under test starts one.
// Time is real: the nodes are processes, or listen on sockets.
func TestMain(m *testing.M) {
	nodes().Main()
	testkit.VerifyNoLeaks(m)
}

func TestBankInOneProcess(t *testing.T) { testBank(t) }

func TestBankOfProcesses(t *testing.T) { testBank(t, "--processes") }

func TestBankWithReadLeases(t *testing.T) {
	testkit.CITier(t)
	testBank(t, "--processes", "--read-leases")
}

func testBank(t *testing.T, args ...string) {
	t.Helper()
	t.Parallel()
	var stdout, stderr bytes.Buffer
	if code := run(append([]string{"--for", "5s", "--accounts", "50", "--shards", "6"}, args...), &stdout, &stderr); code != exitFine {
		t.Fatalf("exit code %d: %s\n%s", code, stderr.String(), stdout.String())
	}
	for _, want := range []string{"unchanged: yes", "exactly once: yes", "node-4 is up", "was killed", "total 5000 correct"} {
		if !strings.Contains(stdout.String(), want) {
			t.Errorf("it does not say %q:\n%s", want, stdout.String())
		}
	}
}

func TestHotMerchant(t *testing.T) {
	testkit.CITier(t)
	var stdout, stderr bytes.Buffer
	if code := run([]string{"--merchant", "--for", "4s", "--accounts", "200", "--shards", "6"}, &stdout, &stderr); code != exitFine {
		t.Fatalf("exit code %d: %s\n%s", code, stderr.String(), stdout.String())
	}
	for _, want := range []string{
		"total +200000000 in 200 accounts, unchanged: yes", "exactly once: yes", "node-6 is up", "was killed",
		`rate +3 nodes: \d+ payments/s \([1-9]`, `rate +growing to 6 nodes: \d+ payments/s`, `rate +6 nodes: \d+ payments/s \([1-9]`, `rate +6 nodes, 1 down: \d+ payments/s`,
	} {
		if !regexp.MustCompile(want).Match(stdout.Bytes()) {
			t.Errorf("no match for %q in:\n%s", want, stdout.String())
		}
	}
}

// A retried payment counts once, a declined one moves nothing, and the summary notices a payment that the merchant did not get.
func TestMerchantBooks(t *testing.T) {
	ctx := testkit.Context(t)
	c, err := cache.Open(cache.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	if err := openCustomers(ctx, c, 0, 2); err != nil {
		t.Fatal(err)
	}
	small, large := transfer{ID: cache.NewRequestID(), Amount: 60}, transfer{ID: cache.NewRequestID(), Amount: customerFunds}
	for _, tr := range []transfer{small, small, large, large} {
		if declined, err := pay(ctx, c, tr); err != nil || declined != (tr == large) {
			t.Fatalf("payment of %d: declined %t, %v", tr.Amount, declined, err)
		}
	}
	b := &bank{cfg: config{accounts: 2, merchant: true}, out: new(bytes.Buffer), began: time.Now()}
	for range 2 {
		var books accounts.Books
		if books, b.now.merchant, err = sumLedger(ctx, c); err != nil {
			t.Fatal(err)
		}
		b.summed(books, nil)
	}
	if b.now.paid = small.Amount; b.summary() != nil {
		t.Errorf("correct books: %v", b.summary())
	}
	if b.now.paid++; !errors.Is(b.summary(), errWrong) {
		t.Error("a lost payment was not noticed")
	}
}

func TestBadFlags(t *testing.T) {
	for _, args := range [][]string{
		{"--nodes", "2"}, {"--nodes", "8"}, {"--accounts", "1"}, {"--shards", "0"}, {"--for", "0s"}, {"x"}, {"--no"}, {"--merchant", "--shards", "1"},
		{"--merchant", "--report"}, {"--archive", "dir"},
	} {
		var stdout, stderr bytes.Buffer
		if code := run(args, &stdout, &stderr); code != exitUsage || stderr.Len() == 0 {
			t.Errorf("%v: exit code %d, %s", args, code, stderr.String())
		}
	}
}

// The bank has to notice what it is there to notice.
func TestBankFindsFaults(t *testing.T) {
	ctx := testkit.Context(t)
	c, err := cache.Open(cache.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	b := &bank{cfg: config{accounts: 3}, out: new(bytes.Buffer), began: time.Now()}
	ask := func(q request) accounts.Books {
		t.Helper()
		a, err := answerTo(ctx, c, q)
		if err != nil {
			t.Fatal(err)
		}
		return a.Sum
	}
	ask(request{Open: &[2]int{0, 3}})
	b.summed(ask(request{Sum: true}), nil)
	pay := transfer{ID: cache.NewRequestID(), From: 0, To: 1, Amount: 60}
	refuse := transfer{ID: cache.NewRequestID(), From: 0, To: 1, Amount: 60}
	for _, tr := range []transfer{pay, pay, refuse, pay, refuse} { // each counts once
		ask(request{Move: &tr})
	}
	books := ask(request{Sum: true})
	if want := (accounts.Books{Accounts: 3, Balance: 300, Sent: 2, Refused: 1}); books != want {
		t.Fatalf("the books have %+v, want %+v", books, want)
	}
	b.summed(books, nil)
	b.now.begun, b.now.settled = 2, 2
	if err := b.summary(); err != nil {
		t.Errorf("all is well, but: %v", err)
	}
	b.now.sum.Sent--
	if err := b.summary(); !errors.Is(err, errWrong) {
		t.Errorf("a lost transfer is not found: %v", err)
	}
	b.now.sum.Sent++
	b.now.begun++
	if b.summary() == nil {
		t.Error("a transfer without an outcome is not found")
	}
	b.now.begun--
	if _, err := accounts.In(c).Put(ctx, accounts.Key(2), accounts.Account{Balance: 101}); err != nil {
		t.Fatal(err)
	}
	b.summed(ask(request{Sum: true}), nil)
	if err := b.summary(); !errors.Is(err, errWrong) {
		t.Errorf("money out of nothing is not found: %v", err)
	}
}
