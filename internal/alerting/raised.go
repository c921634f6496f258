package alerting

// Raised remembers the alerts that a periodic check has raised, so that it reports each change only once. The methods report through
// the function alert. The zero value is ready to use.
type Raised struct {
	Messages map[string]string // by name of the alert
}

// Set raises an alert, unless it is already raised with the same message.
func (a *Raised) Set(alert func(name, message string, active bool), name, message string) {
	if a.Messages == nil {
		a.Messages = map[string]string{}
	}
	if a.Messages[name] != message {
		a.Messages[name] = message
		alert(name, message, true)
	}
}

// SetOnly raises the alerts in due, which maps names to messages, and clears all others.
func (a *Raised) SetOnly(alert func(name, message string, active bool), due map[string]string) {
	for name := range a.Messages {
		if due[name] == "" {
			a.Unset(alert, name)
		}
	}
	for name, message := range due {
		a.Set(alert, name, message)
	}
}

// Unset clears an alert that was raised.
func (a *Raised) Unset(alert func(name, message string, active bool), name string) {
	if _, raised := a.Messages[name]; raised {
		delete(a.Messages, name)
		alert(name, "", false)
	}
}
