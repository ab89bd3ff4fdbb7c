from django.db import migrations


class Migration(migrations.Migration):
    operations = (migrations.RunSQL("SELECT slow(1)"), migrations.RunSQL("UPDATE prices SET cents = cents * 100"))
