SELECT slow(1);
UPDATE prices SET cents = cents * 100;
