soft_reject_on_timeout = true;
