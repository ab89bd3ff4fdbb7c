"""Django's pages for users and passwords, if that table requires the fence. See docs/guards/required-fence-recipes.md.

Each of them saves the whole user, so it must read the user under the lock.
"""

from functools import wraps

from django.contrib import admin
from django.contrib.admin.utils import unquote
from django.contrib.auth import admin as auth_admin
from django.contrib.auth import get_user_model, views
from django.urls import path
from django_bank import FencedAdmin, holding

USER = "users/{id}"
User = get_user_model()

# This replaces the admin of users. If you have your own, make it the base class below, in place of Django's.
if admin.site.is_registered(User):
    admin.site.unregister(User)


@admin.register(User)
class UserAdmin(FencedAdmin, auth_admin.UserAdmin):
    resource = USER

    def user_change_password(self, request, id, form_url=""):
        with holding(USER, [self.get_object(request, unquote(id))] if request.method == "POST" else []):
            return super().user_change_password(request, id, form_url)


def locking_own_user(view):
    @wraps(view)
    def wrapper(request, *args, **kwargs):
        if request.method != "POST" or not request.user.is_authenticated:
            return view(request, *args, **kwargs)
        with holding(USER, [request.user]):
            request.user.refresh_from_db()
            return view(request, *args, **kwargs)

    return wrapper


class PasswordResetConfirmView(views.PasswordResetConfirmView):
    @wraps(views.PasswordResetConfirmView.dispatch)  # Keeps login_not_required.
    def dispatch(self, request, *args, **kwargs):
        # Only a valid link takes the lock. Django checks it again inside.
        user = self.get_user(kwargs["uidb64"]) if request.method == "POST" else None
        is_valid = self.token_generator.check_token(user, request.session.get(views.INTERNAL_RESET_SESSION_TOKEN))
        with holding(USER, [user] if is_valid else []):
            return super().dispatch(request, *args, **kwargs)


# Put these before Django's own, with the same prefixes.
urlpatterns = [
    path("admin/password_change/", admin.site.admin_view(locking_own_user(admin.site.password_change))),
    path("accounts/password_change/", locking_own_user(views.PasswordChangeView.as_view())),
    path("accounts/reset/<uidb64>/<token>/", PasswordResetConfirmView.as_view()),
]
