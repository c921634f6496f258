package main

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/distributedcache/cache"
)

// pageSize is how many payments a response lists at most.
const pageSize = 50

// found is a record that an index has found.
type found[T any] struct {
	ID     string `json:"id"`
	Record T      `json:"record"`
}

// paymentPage is a part of a list. Next is the cursor of the following page, and is empty at the end.
type paymentPage struct {
	Payments []found[payment] `json:"payments"`
	Next     string           `json:"next,omitempty"`
}

func foundOf[T any](entry cache.Entry[T]) found[T] {
	return found[T]{ID: idOf(entry.Key), Record: entry.Value}
}

// lookUp returns the record that has a value in a unique index, which has the name of the query parameter.
func lookUp[T any](ctx context.Context, table *cache.IndexedTable[T], index cache.UniqueIndex[T], value string) (found[T], error) {
	if value == "" {
		return found[T]{}, fmt.Errorf("%w: the query needs the parameter %s", errBadRequest, index.Name)
	}
	entry, err := table.Lookup(ctx, index, value)
	return foundOf(entry), err
}

func (a *api) findCustomer(r *http.Request) (any, error) {
	return lookUp(r.Context(), a.store.customers, customersByEmail(), normalEmail(r.URL.Query().Get("email")))
}

func (a *api) findAccount(r *http.Request) (any, error) {
	row, err := lookUp(r.Context(), a.store.accounts, accountsByIBAN(), normalIBAN(r.URL.Query().Get("iban")))
	if err != nil {
		return nil, err
	}
	record, err := a.store.account(r.Context(), row.ID)
	return found[account]{ID: row.ID, Record: record}, err
}

// findPayments returns the payment with a reference, or a page of those with some statuses, oldest first.
func (a *api) findPayments(r *http.Request) (any, error) {
	query := r.URL.Query()
	if query.Has("reference") {
		return lookUp(r.Context(), a.store.payments, paymentsByReference(), query.Get("reference"))
	}
	wanted := query["status"]
	unknown := func(text string) bool {
		return !slices.Contains([]status{booked, rejected, held, released}, status(text))
	}
	if wanted == nil || slices.ContainsFunc(wanted, unknown) {
		return nil, fmt.Errorf("%w: the query needs a reference, or the status %s, %s, %s or %s", errBadRequest, booked, rejected, held, released)
	}
	from, fromErr := dateBound(query, "from")
	until, untilErr := dateBound(query, "until")
	if err := cmp.Or(fromErr, untilErr); err != nil {
		return nil, err
	}

	page := paymentPage{Payments: []found[payment]{}}
	var periods []cache.Range
	for _, status := range wanted {
		periods = append(periods, cache.Primary(status).Between(from, until))
	}
	for match, err := range a.store.payments.FindAny(r.Context(), paymentsByStatus(), periods, cache.Limit(pageSize), cache.From(query.Get("cursor"))) {
		if err != nil {
			return nil, err
		}
		page.Payments = append(page.Payments, foundOf(match.Entry))
		if len(page.Payments) == pageSize {
			page.Next = match.Cursor()
		}
	}
	return page, nil
}

// dateBound returns a query parameter as a key of the index, or the open bound "" if it is missing.
func dateBound(query url.Values, name string) (string, error) {
	if !query.Has(name) {
		return "", nil
	}
	date, err := time.Parse(time.RFC3339, query.Get(name))
	if err != nil {
		return "", fmt.Errorf("%w: %s must be a time such as 2030-01-31T00:00:00Z, with any + written as %%2B", errBadRequest, name)
	}
	return cache.Tuple(date), nil
}
