"""An admin page and a new order, for tables that require the fence. See docs/guards/required-fence-recipes.md."""

import json
import re
import uuid
from contextlib import ExitStack, contextmanager
from functools import wraps

import fencepost
from bank.models import Account, Line, Order
from django import forms
from django.contrib import admin
from django.contrib.admin.helpers import ACTION_CHECKBOX_NAME
from django.contrib.admin.options import TO_FIELD_VAR
from django.contrib.admin.utils import flatten_fieldsets, unquote
from django.core.exceptions import ImproperlyConfigured
from django.utils.crypto import salted_hmac
from django.utils.functional import cached_property
from fencepost.guard.django import fenced

client = fencepost.Client()

ACCOUNT = "accounts/{id}"
GROUP_MAX = 64  # The limit of hold_all.


def lock_name(resource, row):
    return re.sub(r"\{(\w+)\}", lambda column: str(getattr(row, column[1])), resource)


@contextmanager
def holding(resource, rows):
    """Locks the rows, and fences a transaction. They may have changed during the wait, so read them again."""
    names = sorted({lock_name(resource, row) for row in rows if row is not None})
    with ExitStack() as stack:
        groups = [names[start : start + GROUP_MAX] for start in range(0, len(names), GROUP_MAX)]
        for held in [stack.enter_context(client.hold_all(group, wait=10)) for group in groups]:
            stack.enter_context(fenced(held))
        yield


def stored_values(form):
    for name, field in form.fields.items():
        value = form.initial.get(name, field.initial)
        if name != "seen" and not callable(value):
            value = field.prepare_value(value)
            # The rows of a many-to-many field have no order.
            yield name, sorted(map(str, value or ())) if isinstance(field, forms.ModelMultipleChoiceField) else value


def digest(shown):
    """The browser sends this back. If it differs under the lock, the forms would overwrite a newer change."""
    values = [dict(stored_values(form)) for form in shown]
    return salted_hmac("seen", json.dumps(values, default=str)).hexdigest()


class SeenForm(forms.ModelForm):
    seen = forms.CharField(widget=forms.HiddenInput, required=False)

    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        shown = [] if self.instance._state.adding else [self]
        self.initial["seen"] = lambda: digest(shown)  # A subclass may still add fields.

    def full_clean(self):
        is_stale = self.is_bound and not self.instance._state.adding and self["seen"].data != self["seen"].initial
        super().full_clean()
        if is_stale:
            self.add_error(None, f"This {self.instance._meta.verbose_name} has changed. Open it again.")


class SeenFormSet:
    """Keeps the digest in the management form, which every template renders."""

    @cached_property
    def management_form(self):
        form = super().management_form
        form.fields["seen"] = forms.CharField(
            widget=forms.HiddenInput, required=False, initial=lambda: digest(self.initial_forms)
        )
        return form

    def clean(self):
        if self.initial_forms and self.data.get(self.add_prefix("seen")) != digest(self.initial_forms):
            raise forms.ValidationError("One of these rows has changed. Open the page again.")
        super().clean()


class AccountForm(SeenForm):
    """Add your own fields and checks here."""


def mixed(mixin, base):
    return base if issubclass(base, mixin) else type(base.__name__, (mixin, base), {})


def locked(view):
    @wraps(view)
    def wrapper(self, request, object_id, *args, **kwargs):
        # "Save as new" adds a row, and leaves this one alone.
        writes = request.method == "POST" and "_saveasnew" not in request.POST
        # The popup of a foreign key with `to_field` names its row by that field. The view refuses other fields.
        field = request.POST.get(TO_FIELD_VAR, request.GET.get(TO_FIELD_VAR))
        field = field if field and self.to_field_allowed(request, field) else None
        rows = [self.get_object(request, unquote(object_id), field)] if writes else []
        with holding(getattr(self, "resource", ACCOUNT), rows):
            return view(self, request, object_id, *args, **kwargs)

    return wrapper


class FencedAdmin(admin.ModelAdmin):
    """Writes only under the locks of the rows, and refuses forms whose values have changed since they were shown."""

    resource: str  # As for --resource.

    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self.form = mixed(SeenForm, self.form)

    @locked
    def change_view(self, *args, **kwargs):
        return super().change_view(*args, **kwargs)

    @locked
    def delete_view(self, *args, **kwargs):
        return super().delete_view(*args, **kwargs)

    def changelist_view(self, request, *args, **kwargs):
        edited = request.POST if "_save" in request.POST else {}
        keys = [key for name, key in edited.items() if re.fullmatch(rf"form-\d+-{self.opts.pk.name}", name)]
        with holding(self.resource, [self.get_object(request, key) for key in keys]):
            return super().changelist_view(request, *args, **kwargs)

    def response_action(self, request, queryset, **kwargs):
        if "object_id" in request.resolver_match.kwargs:  # An action on a row's page; change_view has its lock.
            return super().response_action(request, queryset, **kwargs)
        if not forms.BooleanField().to_python(request.POST.get("select_across")):
            queryset = queryset.filter(pk__in=request.POST.getlist(ACTION_CHECKBOX_NAME))
        rows = list(queryset.all())
        with holding(self.resource, rows):
            return super().response_action(request, queryset.filter(pk__in=[row.pk for row in rows]), **kwargs)

    def save_related(self, request, form, formsets, change):
        if not all(isinstance(formset, SeenFormSet) for formset in formsets):
            raise ImproperlyConfigured("get_formsets_with_inlines must call super(), or old inlines overwrite newer rows")
        # A new row has only now got its key. No other transaction sees it yet.
        with holding(self.resource, [] if change else [form.instance]):
            super().save_related(request, form, formsets, change)

    def get_fieldsets(self, request, obj=None):
        fieldsets = super().get_fieldsets(request, obj)
        if obj is None or "seen" in flatten_fieldsets(fieldsets):
            return fieldsets
        return [*fieldsets, (None, {"fields": ["seen"], "classes": ["hidden"]})]

    def get_formsets_with_inlines(self, *args, **kwargs):
        for formset, inline in super().get_formsets_with_inlines(*args, **kwargs):
            yield mixed(SeenFormSet, formset), inline

    def get_changelist_formset(self, *args, **kwargs):
        return mixed(SeenFormSet, super().get_changelist_formset(*args, **kwargs))


@admin.register(Account)
class AccountAdmin(FencedAdmin):
    resource = ACCOUNT
    form = AccountForm


def create_order(products):
    key = uuid.uuid4()
    with client.hold(f"orders/{key}") as lease, fenced(lease):
        order = Order.objects.create(id=key)
        Line.objects.bulk_create(Line(order=order, product=name) for name in products)
    return order
