"""What the tests of `liftbridge-admin export` share."""
