"""examples/recipes/payment.py with a mock provider, and wrong variants of it, which these tests must detect."""

import re
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import fencepost
import payment
import pytest
from fencepost.guard import StaleTokenError
from fencepost.testing import MemoryCluster
from payment import Intent, Outcome

HOUR = 60 * 60


class Crash(BaseException):
    """Ends a holder. As after a kill, only its committed transactions remain."""


def crash() -> None:
    raise Crash


def time_out() -> None:
    raise TimeoutError


class MockProvider:
    """Forgets each key after 24 hours, but can still look its payment up."""

    def __init__(self) -> None:
        self.now = 1e9
        self.answer: Outcome = "paid"
        self.received: list[str] = []
        self.paid: list[tuple[str, int]] = []
        self.keys: dict[str, tuple[float, Outcome]] = {}
        # Each runs once: before the next request arrives, or before its answer does.
        self.before: list[Callable[[], object]] = []
        self.after: list[Callable[[], object]] = []

    def send(self, intent: Intent) -> Outcome:
        if self.before:
            self.before.pop()()
        self.received.append(intent.key)
        since, outcome = self.keys.get(intent.key, (0, "unknown"))
        if outcome == "unknown" or self.now - since >= 24 * HOUR:
            outcome = self.answer
            self.keys[intent.key] = (self.now, outcome)
            if outcome == "paid":
                self.paid.append((intent.invoice, intent.cents))
        if self.after:
            self.after.pop()()
        return outcome

    def ask(self, intent: Intent) -> Outcome:
        return self.keys[intent.key][1] if intent.key in self.keys else "unknown"


class Shop:
    """One database, cluster and provider."""

    def __init__(self, path: Path, stack: ExitStack) -> None:
        self.path, self.stack = path, stack
        self.provider = MockProvider()
        self.client = stack.enter_context(MemoryCluster.isolated().client())
        payment.create_tables(self.connect())

    def connect(self) -> sqlite3.Connection:
        return self.stack.enter_context(closing(sqlite3.connect(self.path, timeout=payment.BUSY_TIMEOUT_SECONDS)))

    def holder(self, resource: str = "payments") -> payment.Payer:
        """Returns the next holder. Its lock is released at once, so only the guard can stop it."""
        with self.client.hold(resource) as lease:
            return payment.Payer(self.connect(), lease, self.provider, lambda: self.provider.now)

    def crash_at(self, moment: list[Callable[[], object]]) -> None:
        moment.append(crash)
        holder = self.holder()
        with closing(holder.db), pytest.raises(Crash):
            holder.pay("a", 10)

    def stored(self, column: str) -> list[str]:
        return [value for (value,) in self.connect().execute(f"SELECT {column} FROM intents ORDER BY invoice")]


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[Shop]:
    with ExitStack() as stack:
        yield Shop(tmp_path / "shop.db", stack)


def test_each_invoice_is_paid_once(shop: Shop) -> None:
    holder = shop.holder()
    assert [holder.pay("a", 10), holder.pay("b", 10), shop.holder().pay("a", 10)] == ["paid"] * 3
    assert shop.provider.paid == [("a", 10), ("b", 10)]


def test_intent_that_two_threads_settle_is_booked_once(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    holder, booked = shop.holder(), []
    monkeypatch.setattr(holder, "book", lambda intent, outcome: booked.append((intent.invoice, outcome)))
    shop.provider.after.append(holder.settle_open_intents)
    holder.pay("a", 10)
    assert booked == [("a", "paid")]


def test_crash_before_the_call_is_settled_first(shop: Shop) -> None:
    shop.crash_at(shop.provider.before)
    assert shop.provider.paid == []
    shop.holder().pay("b", 20)
    assert shop.provider.paid == [("a", 10), ("b", 20)]


def test_crash_after_the_call_repeats_the_stored_key(shop: Shop) -> None:
    shop.crash_at(shop.provider.after)
    keys = shop.stored("idempotency_key")
    assert shop.holder().pay("a", 10) == "paid"
    assert shop.provider.paid == [("a", 10)]
    assert shop.provider.received == keys * 2


def test_stale_holder_adds_no_intent(shop: Shop) -> None:
    stale = shop.holder()
    # This pauses it after its first look for open intents, before the transaction of the new one.
    settle = stale.settle_open_intents

    def settle_and_pause() -> None:
        settle()
        shop.holder().settle_open_intents()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(stale, "settle_open_intents", settle_and_pause)
        with pytest.raises(StaleTokenError):
            stale.pay("a", 10)
    assert shop.stored("invoice") == shop.provider.received == []


def test_stale_holder_starts_no_call(shop: Shop) -> None:
    stale = shop.holder()
    shop.crash_at(shop.provider.before)
    with pytest.raises(StaleTokenError):
        stale.settle_open_intents()
    assert shop.provider.received == []


@pytest.mark.parametrize("moment", ["before", "after"])
def test_holder_that_is_paused_in_the_call_does_not_pay_twice(shop: Shop, moment: str) -> None:
    getattr(shop.provider, moment).append(lambda: shop.holder().pay("a", 10))
    with pytest.raises(StaleTokenError):
        shop.holder().pay("a", 10)
    assert len(shop.provider.received) == 2
    assert shop.provider.paid == [("a", 10)]
    assert shop.stored("outcome") == ["paid"]


@pytest.mark.parametrize("step", ["_insert_if_new", "book"])
def test_holder_that_is_paused_in_a_transaction_makes_the_next_fail(
    shop: Shop, monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    monkeypatch.setattr(payment, "BUSY_TIMEOUT_SECONDS", 0)
    holder = shop.holder()
    original = getattr(holder, step)

    def pause(*arguments: object) -> None:
        original(*arguments)
        with pytest.raises(sqlite3.OperationalError, match="database is locked"):
            shop.holder().pay("a", 10)

    setattr(holder, step, paused := Mock(side_effect=pause))
    assert holder.pay("a", 10) == shop.holder().pay("a", 10) == "paid"
    paused.assert_called_once()
    assert shop.provider.paid == [("a", 10)]


def test_stale_holder_stores_no_outcome(shop: Shop) -> None:
    shop.provider.after.append(lambda: shop.crash_at(shop.provider.before))
    with pytest.raises(StaleTokenError):
        shop.holder().pay("a", 10)
    assert shop.stored("outcome") == ["unknown"]


def test_forgotten_key_is_looked_up(shop: Shop) -> None:
    shop.crash_at(shop.provider.after)
    shop.provider.now += 20 * HOUR
    shop.crash_at(shop.provider.after)  # A repeat does not make the key younger.
    shop.provider.now += 20 * HOUR
    assert shop.holder().pay("a", 10) == "paid"
    assert shop.provider.paid == [("a", 10)]


def test_old_intent_that_is_not_found_is_never_sent(shop: Shop) -> None:
    shop.crash_at(shop.provider.before)
    shop.provider.now += 25 * HOUR
    with pytest.raises(payment.UnsettledError):
        shop.holder().pay("a", 10)
    assert shop.provider.received == []
    assert shop.stored("outcome") == ["unknown"]


def test_key_is_not_sent_shortly_before_it_is_forgotten(shop: Shop) -> None:
    shop.crash_at(shop.provider.after)
    shop.provider.now += 24 * HOUR - 1
    shop.provider.before.append(lambda: setattr(shop.provider, "now", shop.provider.now + 60))
    shop.holder().settle_open_intents()
    assert shop.provider.paid == [("a", 10)]


def test_holder_whose_clock_is_before_the_intent_asks(shop: Shop) -> None:
    shop.crash_at(shop.provider.after)
    shop.provider.now += 25 * HOUR
    holder = shop.holder()
    holder.clock = lambda: 0
    assert holder.pay("a", 10) == "paid"
    assert shop.provider.paid == [("a", 10)]


def test_timeouts_leave_the_intent_open(shop: Shop) -> None:
    holder = shop.holder()
    for moment in (shop.provider.before, shop.provider.after):
        moment.append(time_out)
        with suppress(TimeoutError):
            holder.pay("a", 10)
        assert shop.stored("outcome") == ["unknown"]
    assert holder.pay("a", 10) == "paid"
    assert shop.provider.paid == [("a", 10)]


def test_unclear_answer_blocks_new_payments_of_its_lock(shop: Shop) -> None:
    shop.provider.answer = "unknown"
    for invoice in "ab":
        with pytest.raises(payment.UnsettledError, match="outcome of a"):
            shop.holder().pay(invoice, 10)
    assert shop.stored("invoice") == ["a"]
    shop.provider.answer = "paid"
    shop.holder("other").pay("c", 30)
    assert shop.provider.paid == [("c", 30)]


def test_refusal_is_final(shop: Shop) -> None:
    shop.provider.answer = "refused"
    assert shop.holder().pay("a", 10) == "refused"
    shop.provider.answer = "paid"
    assert [shop.holder().pay(invoice, 10) for invoice in "ab"] == ["refused", "paid"]
    assert len(shop.provider.received) == 2


@pytest.mark.parametrize(("resource", "cents"), [("payments", 11), ("other", 10)])
def test_invoice_keeps_its_amount_and_its_lock(shop: Shop, resource: str, cents: int) -> None:
    shop.holder().pay("a", 10)
    with pytest.raises(ValueError, match="10 cents, under the lock payments"):
        shop.holder(resource).pay("a", cents)


def test_open_transaction_is_refused(shop: Shop) -> None:
    holder = shop.holder()
    holder.db.execute("BEGIN")
    with pytest.raises(RuntimeError, match="must commit before its call"):
        holder.pay("a", 10)
    assert shop.provider.received == []


def test_program_continues_after_a_crash(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(fencepost, "Client", MemoryCluster.isolated().client)
    monkeypatch.setattr("sys.argv", ["payment.py", "invoice-12", "1250"])
    monkeypatch.setattr(payment, "time", Mock(sleep=Mock(side_effect=[Crash, None])))
    with pytest.raises(Crash):
        payment.main()
    payment.main()
    assert capsys.readouterr().out.endswith("invoice-12 paid\n")
    assert [file.read_text() for file in Path("provider").iterdir()] == ["1250 cents for invoice-12\n"]


def test_program_pays_under_another_lock_while_an_outcome_is_unknown(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    provider = MockProvider()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(fencepost, "Client", MemoryCluster.isolated().client)
    monkeypatch.setattr(payment, "DemoProvider", lambda: provider)
    monkeypatch.setattr("sys.argv", ["payment.py", "a", "10", "--lock", "customers/1"])
    provider.answer = "unknown"
    with pytest.raises(payment.UnsettledError):
        payment.main()
    monkeypatch.setattr("sys.argv", ["payment.py", "b", "20", "--lock", "customers/2"])
    provider.answer = "paid"
    payment.main()
    assert provider.paid == [("b", 20)]


def without_fence(next_line: str) -> tuple[str, str]:
    return rf"fenced\(self.db, self.lease\)(?=:\s+{next_line})", "self.db"


# A pattern in the recipe, its replacement, and the test that must then fail.
MISTAKES: dict[str, tuple[str, str, Callable[[Shop], None]]] = {
    "a key for each holder": (
        r"send\(intent\)",
        "send(intent._replace(key=f'{self.lease.token}:{intent.invoice}'))",
        test_crash_after_the_call_repeats_the_stored_key,
    ),
    "call before the commit": (
        r"self._insert_if_new\((.*)\)",
        r"self._insert_if_new(new := \1); self.provider.send(new)",
        test_crash_before_the_call_is_settled_first,
    ),
    "replace the intent": (
        "DO NOTHING",
        "DO UPDATE SET idempotency_key = excluded.idempotency_key, outcome = 'unknown'",
        test_each_invoice_is_paid_once,
    ),
    "new work first": (r"self.settle_open_intents\(\)(?=\s+with)", "", test_unclear_answer_blocks_new_payments_of_its_lock),
    "settle other locks": (r"resource = \? AND", "? NOTNULL AND", test_unclear_answer_blocks_new_payments_of_its_lock),
    "unfenced intent": (*without_fence("self._insert"), test_stale_holder_adds_no_intent),
    "unfenced read": (*without_fence("row ="), test_stale_holder_starts_no_call),
    "unfenced outcome": (*without_fence("update ="), test_stale_holder_stores_no_outcome),
    "always send": ("if is_remembered", "if True", test_forgotten_key_is_looked_up),
    "send if not found": (
        "if is_remembered",
        "if is_remembered or self.provider.ask(intent) == 'unknown'",
        test_old_intent_that_is_not_found_is_never_sent,
    ),
    "no margin": ("= 23 ", "= 24 ", test_key_is_not_sent_shortly_before_it_is_forgotten),
    "negative age": ("0 <= ", "", test_holder_whose_clock_is_before_the_intent_asks),
    "unknown means refused": ("raise UnsettledError.*", "outcome = 'refused'", test_old_intent_that_is_not_found_is_never_sent),
    "timeout means refused": (
        "( +)(outcome = self.provider.*)",
        r"\1try: \2\n\1except TimeoutError: outcome = 'refused'",
        test_timeouts_leave_the_intent_open,
    ),
    "any answer means paid": (r"\[outcome,", "['paid',", test_refusal_is_final),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_mistake_is_detected(shop: Shop, monkeypatch: pytest.MonkeyPatch, mistake: str) -> None:
    pattern, replacement, test = MISTAKES[mistake]
    source, count = re.subn(pattern, replacement, Path(payment.__file__).read_text())
    assert count == 1
    variant: dict[str, Any] = {"__name__": "payment"}
    exec(source, variant)
    for name in ("Payer", "UnsettledError"):
        monkeypatch.setattr(payment, name, variant[name])
    with pytest.raises((AssertionError, pytest.fail.Exception)):
        test(shop)
