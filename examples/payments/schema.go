package main

import (
	"strings"

	"github.com/distributedcache/cache"
)

// Each record has its own primary, so that the records spread over all shards.
const (
	customerPrefix = "customer/"
	accountPrefix  = "account/"
	paymentPrefix  = "payment/"
	holdPrefix     = "hold/"
	messagePrefix  = "outbox/"
)

// The two keys of an account. Only a table can write its rows, so the counter that payments add to has a key of its own.
const (
	termsSecondary   = "terms"
	balanceSecondary = "balance"
)

// The groups of the ordered indexes that have only one.
const (
	everyAccount = "all"
	everyTask    = "all"
)

func customerKey(id string) cache.Key         { return cache.K(customerPrefix+id, "") }
func accountKey(id string) cache.Key          { return cache.K(accountPrefix+id, termsSecondary) }
func balanceKey(id string) cache.Key          { return cache.K(accountPrefix+id, balanceSecondary) }
func paymentKey(id cache.RequestID) cache.Key { return cache.K(paymentPrefix+id.String(), "") }
func holdKey(id cache.RequestID) cache.Key    { return cache.K(holdPrefix+id.String(), "") }
func messageKey(id cache.RequestID) cache.Key { return cache.K(messagePrefix+id.String(), "") }

// idOf returns the ID in the key of a record.
func idOf(key cache.Key) string {
	_, id, _ := strings.Cut(key.Primary, "/")
	return id
}

// An index whose function changes needs a new name.

func customersByEmail() cache.UniqueIndex[customer] {
	return cache.UniqueIndex[customer]{Name: "email", Values: func(c customer) []string { return []string{normalEmail(c.Email)} }}
}

func accountsByIBAN() cache.UniqueIndex[accountRow] {
	return cache.UniqueIndex[accountRow]{Name: "iban", Values: func(a accountRow) []string { return []string{normalIBAN(a.IBAN)} }}
}

// allAccounts lists the accounts that earn interest.
func allAccounts() cache.OrderedIndex[accountRow] {
	return cache.OrderedIndex[accountRow]{Name: "all", Keys: func(accountRow) []cache.Key { return []cache.Key{cache.K(everyAccount, "")} }}
}

func tasksByDue() cache.OrderedIndex[task] {
	return cache.OrderedIndex[task]{Name: "due", Keys: func(t task) []cache.Key { return []cache.Key{cache.K(everyTask, cache.Tuple(t.Due))} }}
}

func paymentsByReference() cache.UniqueIndex[payment] {
	return cache.UniqueIndex[payment]{Name: "reference", Values: func(p payment) []string {
		if p.Reference == "" {
			return nil
		}
		return []string{p.Reference}
	}}
}

func paymentsByStatus() cache.OrderedIndex[payment] {
	return cache.OrderedIndex[payment]{Name: "status", Keys: func(p payment) []cache.Key {
		return []cache.Key{cache.K(string(p.Status), cache.Tuple(p.Date))}
	}}
}

// normalEmail ignores case.
func normalEmail(address string) string { return strings.ToLower(address) }

// normalIBAN ignores case, and the spaces of the printed form.
func normalIBAN(iban string) string { return strings.ToUpper(strings.Join(strings.Fields(iban), "")) }

func customerSchema() cache.Schema[customer] {
	return cache.Schema[customer]{
		Name: "customers", PrimaryPrefix: customerPrefix, Codec: cache.StrictJSON[customer](),
		Indexes: []cache.Index[customer]{customersByEmail()},
	}
}

func accountSchema() cache.Schema[accountRow] {
	return cache.Schema[accountRow]{
		Name: "accounts", PrimaryPrefix: accountPrefix, SecondaryPrefix: termsSecondary, Codec: cache.StrictJSON[accountRow](),
		Indexes: []cache.Index[accountRow]{accountsByIBAN(), allAccounts()},
	}
}

func paymentSchema() cache.Schema[payment] {
	return cache.Schema[payment]{
		Name: "payments", PrimaryPrefix: paymentPrefix, Codec: cache.StrictJSON[payment](),
		Indexes: []cache.Index[payment]{paymentsByReference(), paymentsByStatus()},
	}
}

func taskSchema(name, prefix string) cache.Schema[task] {
	return cache.Schema[task]{Name: name, PrimaryPrefix: prefix, Codec: cache.StrictJSON[task](), Indexes: []cache.Index[task]{tasksByDue()}}
}
